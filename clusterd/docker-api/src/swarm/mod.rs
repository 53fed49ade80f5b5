//! Endpoints of the section `swarm`.

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result};
use std::sync::Arc;

pub(crate) async fn route(
    _api: &Arc<Api>,
    _method: &str,
    _path: &[&str],
    _request: Request,
) -> Result<Response> {
    Err(ApiError::no_route())
}

/// Returns the object `Swarm` of `/info`.
pub(crate) async fn info(_api: &Api) -> serde_json::Value {
    serde_json::json!({"LocalNodeState": "inactive"})
}

/// Returns the header `Swarm` of `/_ping`.
pub(crate) async fn ping_header(_api: &Api) -> &'static str {
    "inactive"
}
