//! Endpoints about the node as a whole.

use crate::protocol::{ApiError, Request, Response, Result, response};
use crate::{Api, swarm};
use serde_json::json;
use std::sync::Arc;

pub(crate) async fn route(
    api: &Arc<Api>,
    method: &str,
    path: &[&str],
    _request: Request,
) -> Result<Response> {
    match (method, path) {
        ("GET" | "HEAD", ["_ping"]) => {
            let mut response = response::bytes("text/plain", "OK".into());
            response.headers_mut().insert(
                "swarm",
                http::HeaderValue::from_static(swarm::ping_header(api).await),
            );
            Ok(response)
        }
        ("GET", ["version"]) => Ok(response::json(&json!({"ApiVersion": "1.44"}))),
        ("GET", ["info"]) => Ok(response::json(
            &json!({"Name": api.hostname, "OSType": "linux", "Swarm": swarm::info(api).await}),
        )),
        _ => Err(ApiError::no_route()),
    }
}
