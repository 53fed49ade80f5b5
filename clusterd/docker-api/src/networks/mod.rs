//! Endpoints of the section `networks`. Bridge networks belong to this node, overlay networks to the cluster.

mod create;
mod list;
mod remove;
mod settings;
mod show;
#[cfg(test)]
mod tests;

use crate::Api;
use crate::protocol::{Request, Response, Result};
use docker_types::NetworkOp;
use std::sync::Arc;

pub(crate) async fn route(
    api: &Arc<Api>,
    operation: NetworkOp,
    name: &str,
    request: Request,
) -> Result<Response> {
    match operation {
        NetworkOp::List => list::list(api, request).await,
        NetworkOp::Inspect => list::inspect(api, name, request).await,
        NetworkOp::Create => create::create(api, request).await,
        NetworkOp::Prune => remove::prune(api, request).await,
        NetworkOp::Remove => remove::delete(api, name).await,
    }
}
