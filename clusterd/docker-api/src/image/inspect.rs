//! `docker image inspect` and `docker history`.

use super::config_file::{ConfigFile, HistoryEntry};
use super::names::{repo_digests, repo_tags};
use super::store::{blocking, created};
use crate::Api;
use crate::protocol::{Response, Result, response, time};
use docker_types::container::GraphDriver;
use docker_types::image::{Details, Metadata, RootFs, Step};
use images::{ImageId, ImageInfo};
use jiff::Timestamp;
use std::sync::Arc;

pub(super) async fn inspect(api: &Arc<Api>, name: String) -> Result<Response> {
    blocking(api, move |api| {
        let image = api.images.describe(&name)?;
        Ok(response::json(&details(&image, file_of(api, &image)?)))
    })
    .await
}

fn file_of(api: &Api, image: &ImageInfo) -> Result<ConfigFile> {
    ConfigFile::read(&api.images.config_json(image.id)?)
}

fn details(image: &ImageInfo, file: ConfigFile) -> Details {
    let diff_ids = image.rootfs.iter().map(|layer| layer.diff_id.to_string());
    Details {
        id: image.id.to_string(),
        repo_tags: repo_tags(image),
        repo_digests: repo_digests(image).into_iter().collect(),
        parent: image
            .parent
            .as_ref()
            .map(ImageId::to_string)
            .unwrap_or_default(),
        comment: file.comment.unwrap_or_default(),
        created: created(image).to_string(),
        container: file.container.unwrap_or_default(),
        container_config: file.container_config.unwrap_or_default(),
        docker_version: file.docker_version.unwrap_or_default(),
        author: file.author.unwrap_or_default(),
        config: file.config.unwrap_or_default(),
        architecture: file.architecture.unwrap_or_default(),
        variant: file.variant,
        os: file.os.unwrap_or_default(),
        size: image.size_bytes,
        virtual_size: image.size_bytes,
        graph_driver: GraphDriver {
            name: "overlay2".into(),
            ..GraphDriver::default()
        },
        root_fs: RootFs {
            kind: "layers".into(),
            layers: diff_ids.collect(),
        },
        metadata: Metadata {
            last_tag_time: time::NEVER.into(),
        },
    }
}

pub(super) async fn history(api: &Arc<Api>, name: String) -> Result<Response> {
    blocking(api, move |api| {
        let steps_of = |image: &ImageInfo| file_of(api, image).map(|file| steps(image, file));
        let image = api.images.describe(&name)?;
        let mut rows = steps_of(&image)?;
        let parent = |image: &ImageInfo| api.images.describe(&image.parent?.to_string()).ok();
        // An ancestor belongs to the last step of its own history.
        let mut unassigned = rows.len();
        for ancestor in std::iter::successors(Some(image), parent).take(rows.len()) {
            let count = steps_of(&ancestor)?.len();
            if (1..=unassigned).contains(&count) {
                unassigned = count - 1;
                rows[unassigned].id = ancestor.id.to_string();
                rows[unassigned].tags = repo_tags(&ancestor);
            }
        }
        rows.reverse();
        Ok(response::json(&rows))
    })
    .await
}

/// Returns the steps that made an image, oldest first.
fn steps(image: &ImageInfo, file: ConfigFile) -> Vec<Step> {
    let recorded = file.history.unwrap_or_default();
    let has_layer = |step: &HistoryEntry| step.empty_layer != Some(true);
    // A base image without a history leaves the lowest layers without steps.
    let unrecorded = image
        .layers
        .saturating_sub(recorded.iter().filter(|step| has_layer(step)).count());
    let mut sizes = image.rootfs.iter().map(|layer| layer.bytes);
    let rows = std::iter::repeat_n(HistoryEntry::default(), unrecorded)
        .chain(recorded)
        .map(|step| {
            let size = if has_layer(&step) { sizes.next() } else { None };
            Step {
                id: "<missing>".into(),
                created: step
                    .created
                    .unwrap_or_default()
                    .parse()
                    .map_or(0, Timestamp::as_second),
                created_by: step.created_by.unwrap_or_default(),
                tags: Vec::new(),
                size: size.unwrap_or(0),
                comment: step.comment.unwrap_or_default(),
            }
        });
    rows.collect()
}
