//! Endpoints for containers and their exec processes.

mod attach;
mod commit;
mod describe;
mod detach_keys;
mod exec;
mod files;
mod inspect;
mod lifecycle;
mod list;
mod logs;
mod services;
pub(crate) mod settings;
mod stats;

pub(crate) use list::summary;

use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use docker_types::{ContainerOp, ContainersOp};
use std::sync::Arc;
use support::task::spawn_blocking;

pub(crate) async fn route(
    api: &Arc<Api>,
    operation: ContainersOp,
    name: &str,
    request: Request,
) -> Result<Response> {
    use ContainersOp as Op;
    let (engine, shared) = (&api.engine, api.clone());
    match operation {
        Op::List => spawn_blocking(move || list::list(&shared, &request)).await?,
        Op::Create => lifecycle::create(api, request).await,
        Op::Prune => lifecycle::prune(engine, request).await,
        Op::Commit => commit::commit(api, request).await,
        Op::StartExec => exec::start(engine, name, request).await,
        Op::ResizeExec => exec::resize(engine, name, request).await,
        Op::InspectExec => exec::inspect(engine, name),
        Op::Connect => lifecycle::connect(api, name, request).await,
        Op::Disconnect => lifecycle::disconnect(api, name, request).await,
    }
}

/// Answers a request about one container.
pub(crate) async fn route_one(
    api: &Arc<Api>,
    operation: ContainerOp,
    name: &str,
    request: Request,
) -> Result<Response> {
    use ContainerOp as Op;
    let (engine, shared) = (&api.engine, api.clone());
    if operation == Op::Remove && request.flag("link") {
        return lifecycle::remove_link(engine, name).await;
    }
    engine.wait_for_start(name).await;
    if let Some(response) = services::route(api, operation, name, &request).await? {
        return Ok(response);
    }
    let container = engine.find(name)?;
    match operation {
        Op::Inspect => Ok(spawn_blocking(move || {
            response::json(&inspect::inspect(&shared, &container, &request))
        })
        .await?),
        Op::Logs => logs::logs(engine, &container, request).await,
        Op::Stats => Ok(stats::stats(engine.clone(), container, &request)),
        Op::Top => stats::top(engine, &container, request).await,
        Op::Changes => files::changes(engine, &container).await,
        Op::Export => files::export(engine, &container).await,
        Op::Download => files::download(engine, &container, true, request).await,
        Op::Stat => files::download(engine, &container, false, request).await,
        Op::Upload => files::upload(engine, &container, request).await,
        Op::Attach => attach::attach(engine, &container, request).await,
        Op::AttachWebSocket => Err(ApiError::unsupported(
            "clusterd does not support attaching over a WebSocket; use exec",
        )),
        Op::Resize => attach::resize(engine, &container, &request),
        Op::Forward => attach::forward(engine, &container, request).await,
        Op::Exec => exec::create(engine, &container, request).await,
        Op::Wait => lifecycle::wait(&container, &request),
        Op::Update => lifecycle::update(engine, &container, request).await,
        Op::Start => lifecycle::start(engine, &container, request).await,
        Op::Stop => lifecycle::stop(engine, &container, request).await,
        Op::Restart => lifecycle::restart(engine, &container, request).await,
        Op::Kill => lifecycle::kill(engine, &container, request).await,
        Op::Pause | Op::Unpause => {
            engine
                .set_paused(&container, operation == Op::Pause)
                .await?;
            Ok(response::no_content())
        }
        Op::Rename => {
            let name = request.param("name").unwrap_or_default();
            engine.rename(&container, name).await?;
            Ok(response::no_content())
        }
        Op::Remove => lifecycle::remove(engine, &container, request).await,
    }
}
