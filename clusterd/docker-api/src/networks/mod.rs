//! Endpoints of the section `networks`. Bridge networks belong to this node, overlay networks to the cluster.

mod create;
mod list;
mod remove;
mod show;

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result};
use std::sync::Arc;

pub(crate) async fn route(
    api: &Arc<Api>,
    method: &str,
    path: &[&str],
    request: Request,
) -> Result<Response> {
    match (method, path) {
        ("GET", ["networks"]) => list::list(api, request).await,
        ("GET", ["networks", name]) => list::inspect(api, name, request).await,
        ("POST", ["networks", "create"]) => create::create(api, request).await,
        ("POST", ["networks", "prune"]) => remove::prune(api, request).await,
        ("DELETE", ["networks", name]) => remove::delete(api, name).await,
        _ => Err(ApiError::no_route()),
    }
}
