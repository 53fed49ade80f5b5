//! Endpoints about the node as a whole.

mod events;
mod info;

use crate::protocol::{ApiError, Request, Response, Result, response};
use crate::{Api, containers, image, swarm, volumes};
use docker_types::SystemOp;
use http::HeaderValue;
use serde_json::{Value, json};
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
        SystemOp::DiskUsage => {
            let (bytes, images) = image::disk_usage(api).await?;
            let api = api.clone();
            let mut usage = tokio::task::spawn_blocking(move || disk_usage(&api)).await?;
            usage["LayersSize"] = bytes.into();
            usage["Images"] = images.into();
            Ok(response::json(&usage))
        }
        SystemOp::ListPlugins => Ok(response::json(&json!([]))),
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

fn disk_usage(api: &Api) -> Value {
    let store = api.engine.volumes();
    let volumes = store.list(&[]).into_iter().map(|volume| {
        let mut shown = volumes::describe(&volume);
        shown["UsageData"] = json!({ "Size": volume.size.map_or(json!(-1), Value::from), "RefCount": store.users(&volume.name).len() });
        shown
    });
    let all = api.engine.containers().into_iter();
    json!({
        "Containers": all.map(|container| containers::summary(api, &container, true)).collect::<Value>(),
        "Volumes": volumes.collect::<Value>(),
        "BuildCache": [],
    })
}
