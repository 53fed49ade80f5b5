//! Endpoints for containers and their exec processes.

mod attach;
mod describe;
mod detach_keys;
mod exec;
mod files;
mod inspect;
mod lifecycle;
mod list;
mod logs;
mod settings;
mod stats;

pub(crate) use lifecycle::change_networks;
pub(crate) use list::summary;

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use std::sync::Arc;
use tokio::task::spawn_blocking;

pub(crate) async fn route(
    api: &Arc<Api>,
    method: &str,
    path: &[&str],
    request: Request,
) -> Result<Response> {
    let (engine, shared) = (&api.engine, api.clone());
    let (name, action) = match (method, path) {
        ("GET", ["containers", "json"]) => {
            return spawn_blocking(move || list::list(&shared, &request)).await?;
        }
        ("POST", ["containers", "create"]) => return lifecycle::create(api, request).await,
        ("POST", ["containers", "prune"]) => return lifecycle::prune(engine, request).await,
        ("POST", ["commit"]) => return files::commit(api, request).await,
        ("POST", ["exec", id, "start"]) => return exec::start(engine, id, request).await,
        ("POST", ["exec", id, "resize"]) => return exec::resize(engine, id, request).await,
        ("GET", ["exec", id, "json"]) => return exec::inspect(engine, id),
        (_, ["containers", _, "attach", "ws"]) => {
            return Err(ApiError::unsupported(
                "clusterd does not support attaching over a WebSocket; use exec",
            ));
        }
        (_, ["containers", _, "checkpoints", ..]) => {
            return Err(ApiError::unsupported(
                "clusterd does not support checkpoints",
            ));
        }
        // A name may begin with a slash.
        ("DELETE", ["containers", name @ ..]) => (name.join("/"), ""),
        (_, ["containers", name @ .., action]) => (name.join("/"), *action),
        _ => return Err(ApiError::no_route()),
    };
    let container = engine.find(&name)?;
    match (method, action) {
        ("GET", "json") => Ok(spawn_blocking(move || {
            response::json(&inspect::inspect(&shared, &container, request.flag("size")))
        })
        .await?),
        ("GET", "logs") => logs::logs(engine, &container, request).await,
        ("GET", "stats") => Ok(stats::stats(engine.clone(), container, &request)),
        ("GET", "top") => stats::top(engine, &container, request).await,
        ("GET", "changes") => files::changes(engine, &container).await,
        ("GET", "export") => files::export(engine, &container).await,
        ("GET" | "HEAD", "archive") => {
            files::download(engine, &container, method == "GET", request).await
        }
        ("PUT", "archive") => files::upload(engine, &container, request).await,
        ("POST", "attach") => attach::attach(engine, &container, request).await,
        ("POST", "resize") => attach::resize(engine, &container, &request),
        ("POST", "forward") => attach::forward(engine, &container, request).await,
        ("POST", "exec") => exec::create(engine, &container, request).await,
        ("POST", "wait") => lifecycle::wait(&container, &request),
        ("POST", "update") => lifecycle::update(engine, &container, request).await,
        ("POST", _) => lifecycle::change(engine, &container, action, request).await,
        ("DELETE", _) => lifecycle::remove(engine, &container, request).await,
        _ => Err(ApiError::no_route()),
    }
}
