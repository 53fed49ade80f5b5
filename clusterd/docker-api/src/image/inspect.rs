//! `docker image inspect` and `docker history`.

use super::names::{repo_digests, repo_tags};
use super::store::{blocking, created};
use crate::Api;
use crate::protocol::{Response, Result, response, time};
use images::{ImageId, ImageInfo};
use jiff::Timestamp;
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) async fn inspect(api: &Arc<Api>, name: String) -> Result<Response> {
    blocking(api, move |api| {
        let image = api.images.describe(&name)?;
        Ok(response::json(&details(
            &image,
            &api.images.config_json(image.id)?,
        )))
    })
    .await
}

fn details(image: &ImageInfo, file: &Value) -> Value {
    let diff_ids: Vec<_> = image.rootfs.iter().map(|layer| layer.diff_id).collect();
    let mut details = json!({
        "Id": image.id,
        "RepoTags": repo_tags(image),
        "RepoDigests": repo_digests(image),
        "Parent": image.parent.as_ref().map(ImageId::to_string).unwrap_or_default(),
        "Comment": text(&file["comment"]),
        "Created": created(image),
        "Container": text(&file["container"]),
        // docker-compose 1 requires this field when it recreates a container.
        "ContainerConfig": with_defaults(&file["container_config"]),
        "DockerVersion": text(&file["docker_version"]),
        "Author": text(&file["author"]),
        "Config": with_defaults(&file["config"]),
        "Architecture": text(&file["architecture"]),
        "Os": text(&file["os"]),
        "Size": image.size_bytes,
        "VirtualSize": image.size_bytes,
        "GraphDriver": { "Name": "overlay2", "Data": {} },
        "RootFS": { "Type": "layers", "Layers": diff_ids },
        "Metadata": { "LastTagTime": time::NEVER },
    });
    if let Some(variant) = file["variant"].as_str() {
        details["Variant"] = variant.into();
    }
    details
}

/// Adds the fields that Docker always returns.
fn with_defaults(config: &Value) -> Value {
    let mut whole = json!({
        "Hostname": "", "Domainname": "", "User": "", "Image": "", "WorkingDir": "",
        "AttachStdin": false, "AttachStdout": false, "AttachStderr": false,
        "Tty": false, "OpenStdin": false, "StdinOnce": false,
        "Env": null, "Cmd": null, "Entrypoint": null, "Volumes": null, "OnBuild": null, "Labels": null,
    });
    for (key, value) in config.as_object().into_iter().flatten() {
        whole[key] = value.clone();
    }
    whole
}

pub(super) async fn history(api: &Arc<Api>, name: String) -> Result<Response> {
    blocking(api, move |api| {
        let steps_of = |image: &ImageInfo| {
            api.images
                .config_json(image.id)
                .map(|file| steps(image, &file))
        };
        let image = api.images.describe(&name)?;
        let mut rows = steps_of(&image)?;
        let parent = |image: &ImageInfo| api.images.describe(&image.parent?.to_string()).ok();
        // An ancestor belongs to the last step of its own history.
        let mut unassigned = rows.len();
        for ancestor in std::iter::successors(Some(image), parent).take(rows.len()) {
            let count = steps_of(&ancestor)?.len();
            if (1..=unassigned).contains(&count) {
                unassigned = count - 1;
                rows[unassigned]["Id"] = json!(ancestor.id);
                rows[unassigned]["Tags"] = json!(repo_tags(&ancestor));
            }
        }
        rows.reverse();
        Ok(response::json(&rows))
    })
    .await
}

/// Returns the steps that made an image, oldest first.
fn steps(image: &ImageInfo, file: &Value) -> Vec<Value> {
    let recorded = file["history"].as_array().map_or(&[][..], Vec::as_slice);
    let has_layer = |step: &&Value| step["empty_layer"] != true;
    // A base image without a history leaves the lowest layers without steps.
    let unrecorded = image
        .layers
        .saturating_sub(recorded.iter().filter(has_layer).count());
    let mut sizes = image.rootfs.iter().map(|layer| layer.bytes);
    let rows = std::iter::repeat_n(&Value::Null, unrecorded)
        .chain(recorded)
        .map(|step| {
            let size = if has_layer(&step) { sizes.next() } else { None };
            json!({
                "Id": "<missing>",
                "Created": text(&step["created"]).parse().map_or(0, Timestamp::as_second),
                "CreatedBy": text(&step["created_by"]),
                "Tags": [],
                "Size": size.unwrap_or(0),
                "Comment": text(&step["comment"]),
            })
        });
    rows.collect()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
