//! Endpoints about the node as a whole.

mod events;
mod info;

use crate::protocol::{ApiError, Request, Response, Result, response};
use crate::{Api, containers, image, swarm, volumes};
use http::HeaderValue;
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) async fn route(
    api: &Arc<Api>,
    method: &str,
    path: &[&str],
    request: Request,
) -> Result<Response> {
    match (method, path) {
        ("GET" | "HEAD", ["_ping"]) => Ok(ping(api).await),
        ("GET", ["version"]) => Ok(response::json(&info::version())),
        ("GET", ["info"]) => Ok(response::json(&info::info(api).await)),
        ("GET", ["events"]) => events::stream(api, &request).await,
        ("GET", ["system", "df"]) => {
            let (bytes, images) = image::disk_usage(api).await?;
            let api = api.clone();
            let mut usage = tokio::task::spawn_blocking(move || disk_usage(&api)).await?;
            usage["LayersSize"] = bytes.into();
            usage["Images"] = images.into();
            Ok(response::json(&usage))
        }
        ("GET", ["plugins"]) => Ok(response::json(&json!([]))),
        ("GET", ["plugins", name @ .., "json"]) => Err(ApiError::not_found(format!(
            "plugin {} not found",
            name.join("/")
        ))),
        (_, ["plugins", ..]) => Err(ApiError::unsupported("clusterd does not support plugins")),
        _ => Err(ApiError::no_route()),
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
