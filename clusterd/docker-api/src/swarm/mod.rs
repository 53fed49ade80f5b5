//! Swarm's endpoints. They call the cluster through clusterd's own socket, so they have the rights of this node.

mod cluster;
mod events;
mod fields;
mod local_node;
mod logs;
mod membership;
mod nodes;
mod object;
mod payloads;
mod services;
mod spec;
mod tasks;

pub(crate) use events::cluster_events;
pub(crate) use local_node::{info, ping_header};

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result};
use api::model::PayloadKind;
use std::sync::Arc;

pub(crate) async fn route(
    api: &Arc<Api>,
    method: &str,
    path: &[&str],
    request: Request,
) -> Result<Response> {
    match (method, path) {
        ("POST", ["swarm", "init"]) => return membership::init(api, request).await,
        ("POST", ["swarm", "join"]) => return membership::join(api, request).await,
        ("POST", ["swarm", "leave"]) => return membership::leave(api, request).await,
        ("POST", ["swarm", "unlock"]) => return membership::unlock(api, request).await,
        _ => local_node::check_active(api).await?,
    }
    match (method, path) {
        ("GET", ["swarm"]) => cluster::inspect(api).await,
        ("POST", ["swarm", "update"]) => cluster::update(api, request).await,
        ("GET", ["swarm", "unlockkey"]) => cluster::unlock_key(api).await,
        ("GET", ["nodes"]) => nodes::list(api, request).await,
        ("GET", ["nodes", name]) => nodes::inspect(api, name).await,
        ("POST", ["nodes", name, "update"]) => nodes::update(api, name, request).await,
        ("DELETE", ["nodes", name]) => nodes::remove(api, name, request).await,
        ("GET", ["services"]) => services::list(api, request).await,
        ("POST", ["services", "create"]) => services::create(api, request).await,
        ("GET", ["services", name]) => services::inspect(api, name).await,
        ("POST", ["services", name, "update"]) => services::update(api, name, request).await,
        ("DELETE", ["services", name]) => services::remove(api, name).await,
        ("GET", ["services", name, "logs"]) => logs::of_service(api, name, request).await,
        ("GET", ["tasks"]) => tasks::list(api, request).await,
        ("GET", ["tasks", name]) => tasks::inspect(api, name).await,
        ("GET", ["tasks", name, "logs"]) => logs::of_task(api, name, request).await,
        (_, ["secrets", rest @ ..]) => {
            payloads::route(api, PayloadKind::Secret, method, rest, request).await
        }
        (_, ["configs", rest @ ..]) => {
            payloads::route(api, PayloadKind::Config, method, rest, request).await
        }
        _ => Err(ApiError::no_route()),
    }
}
