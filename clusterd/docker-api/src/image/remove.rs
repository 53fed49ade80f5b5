//! `docker rmi` and `docker image prune`.

use super::store::{blocking, created, labels, publish};
use crate::Api;
use crate::protocol::{Request, Response, Result, response};
use docker_types::models::{ImageDeleteResponseItem as Row, ImagePruneResponse};
use images::{ImageId, Pruned, Removed};
use std::sync::Arc;

pub(super) async fn remove(api: &Arc<Api>, name: String, request: Request) -> Result<Response> {
    let (force, keep_steps) = (request.flag("force"), request.flag("noprune"));
    blocking(api, move |api| {
        let id = api.images.describe(&name)?.id;
        let (steps, in_use) = (api.images.build_steps(id), api.engine.images_in_use());
        let mut rows = report(api, id, &api.images.remove(&name, &in_use, force)?);
        if !keep_steps {
            rows.extend(report_all(
                api,
                &api.images
                    .prune(&steps, false, &api.engine.images_to_keep())?,
            ));
        }
        Ok(response::json(&rows))
    })
    .await
}

pub(super) async fn prune(api: &Arc<Api>, request: Request) -> Result<Response> {
    let filters = request.filters(&["dangling", "until", "label", "label!"])?;
    let (named, until) = (filters.flag("dangling")? == Some(false), filters.until()?);
    blocking(api, move |api| {
        let mut candidates = Vec::new();
        for image in api.images.list() {
            if !image.is_build_step
                && until.is_none_or(|time| created(&image) < time)
                && labels(api, image.id)?.is_some_and(|labels| filters.labels(&labels))
            {
                candidates.push(image.id);
                candidates.extend(api.images.build_steps(image.id));
            }
        }
        let pruned = api
            .images
            .prune(&candidates, named, &api.engine.images_to_keep())?;
        Ok(response::json(&ImagePruneResponse {
            images_deleted: Some(report_all(api, &pruned)),
            space_reclaimed: pruned.freed_bytes.try_into().ok(),
        }))
    })
    .await
}

/// Publishes the events of a removal, and returns its rows of the response.
fn report(api: &Api, id: ImageId, removed: &Removed) -> Vec<Row> {
    let mut rows = Vec::new();
    for name in &removed.untagged {
        publish(api, "untag", id, Some(&name.familiar()));
        rows.push(Row {
            untagged: Some(name.familiar()),
            deleted: None,
        });
    }
    if let Some(id) = removed.deleted {
        publish(api, "delete", id, None);
        rows.push(Row {
            untagged: None,
            deleted: Some(id.to_string()),
        });
    }
    rows
}

fn report_all(api: &Api, pruned: &Pruned) -> Vec<Row> {
    pruned
        .removed
        .iter()
        .filter_map(|removed| Some(report(api, removed.deleted?, removed)))
        .flatten()
        .collect()
}
