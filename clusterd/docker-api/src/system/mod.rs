//! Endpoints about the node as a whole.

mod events;
mod info;

use crate::protocol::{ApiError, Request, Response, Result, response};
use crate::{Api, containers, image, swarm, volumes};
use docker_types::SystemOp;
use docker_types::models::{Plugin, Volume, VolumeUsageData};
use docker_types::system::DiskUsage;
use http::HeaderValue;
use std::sync::Arc;

pub(crate) async fn route(
    api: &Arc<Api>,
    operation: SystemOp,
    name: &str,
    request: Request,
) -> Result<Response> {
    match operation {
        SystemOp::Ping | SystemOp::PingHead => Ok(ping(api).await),
        SystemOp::Version => Ok(response::json(&info::version())),
        SystemOp::Info => Ok(response::json(&info::info(api).await)),
        SystemOp::Events => events::stream(api, &request).await,
        SystemOp::DiskUsage => Ok(response::json(&disk_usage(api, &request).await?)),
        SystemOp::ListPlugins => Ok(response::json(&Vec::<Plugin>::new())),
        SystemOp::InspectPlugin => Err(ApiError::not_found(format!("plugin {name} not found"))),
    }
}

async fn ping(api: &Api) -> Response {
    let mut response = response::bytes("text/plain; charset=utf-8", "OK".into());
    for (name, value) in [
        ("swarm", swarm::ping_header(api).await),
        ("builder-version", "1"),
        ("cache-control", "no-cache"),
    ] {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Measures the kinds of objects in the parameter `type`, or all.
async fn disk_usage(api: &Arc<Api>, request: &Request) -> Result<DiskUsage> {
    const KINDS: [&str; 4] = ["container", "image", "volume", "build-cache"];
    let kinds = request.params("type");
    if let Some(kind) = kinds.iter().find(|kind| !KINDS.contains(kind)) {
        return Err(ApiError::invalid(format!(
            "unknown object type: {kind}; use one of: {}",
            KINDS.join(", ")
        )));
    }
    let wants = |kind| kinds.is_empty() || kinds.contains(&kind);
    let mut usage = DiskUsage::default();
    if wants("image") {
        (usage.layers_size, usage.images) = image::disk_usage(api).await?;
    }
    let (with_containers, with_volumes) = (wants("container"), wants("volume"));
    let with_cache = wants("build-cache");
    let (api, version) = (api.clone(), request.version);
    let measure = move || {
        if with_containers {
            let all = api.engine.containers().into_iter();
            usage.containers = all
                .map(|container| containers::summary(&api, &container, true, version))
                .collect();
        }
        if with_volumes {
            usage.volumes = volume_usage(&api);
        }
        if with_cache {
            usage.build_cache = crate::build::disk_usage(&api);
        }
        usage
    };
    Ok(support::task::spawn_blocking(measure).await?)
}

/// Blocks.
fn volume_usage(api: &Api) -> Vec<Volume> {
    let store = api.engine.volumes();
    let volumes = store
        .list_without_sizes(&[])
        .into_iter()
        .map(|volume| Volume {
            usage_data: Some(VolumeUsageData {
                size: (volume.record.is_plain())
                    .then(|| support::disk_space::total(&volume.mountpoint))
                    .and_then(|size| size.try_into().ok())
                    .unwrap_or(-1),
                ref_count: store.users(&volume.name).len().try_into().unwrap_or(-1),
            }),
            ..volumes::describe(&volume)
        });
    volumes.collect()
}
