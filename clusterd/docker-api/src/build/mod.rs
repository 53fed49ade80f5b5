//! Endpoints of the section `build`: the classic `POST /build`, and BuildKit's protocol for buildx and Compose.
//!
//! Both drive the same builder. Modules, each importing only from those below it:
//!
//! | module | job |
//! | --- | --- |
//! | `classic` | `POST /build` |
//! | `control`, `solve`, `frontend` | the gRPC calls on `POST /grpc`; one build; its options |
//! | `cache` | lists and prunes the cache, in both protocols |
//! | `host` | the node's images and containers, for one build |
//! | `text`, `vertexes`, `display` | progress as lines, and as BuildKit's graph |
//! | `session`, `file_sync` | calls to the client on `POST /session`: files, secrets, credentials, SSH |
//! | `rendezvous`, `grpc`, `messages`, `query` | connections that meet by an id, and wire formats |

mod cache;
mod classic;
mod control;
mod display;
mod file_sync;
mod frontend;
mod grpc;
mod host;
mod messages;
mod query;
mod rendezvous;
mod session;
mod solve;
mod text;
mod vertexes;

pub(crate) use cache::disk_usage;

use crate::Api;
use crate::protocol::{ApiError, Connection, Request, Response, Result, response, upgrade};
use docker_types::BuildOp;
use http::{HeaderValue, StatusCode, header};
use rendezvous::Rendezvous;
use std::sync::Arc;

/// Builds and sessions of BuildKit's clients.
#[derive(Default)]
pub struct BuildKit {
    builds: Rendezvous<solve::Build>,
    sessions: session::Sessions,
}

pub(crate) async fn route(
    api: &Arc<Api>,
    operation: BuildOp,
    request: Request,
) -> Result<Response> {
    let api = api.clone();
    match operation {
        BuildOp::Build => classic::build(api, request).await,
        BuildOp::Prune => cache::prune(api, request).await,
        BuildOp::Cancel => {
            let id = request.param("id").unwrap_or_default();
            api.buildkit.builds.meet(id)?.cancel.cancel();
            Ok(response::empty(StatusCode::OK))
        }
        BuildOp::Session => {
            let invitation = api.buildkit.sessions.invite(&request.headers)?;
            switch_to_http2(request, |connection| invitation.serve(connection))
        }
        BuildOp::Grpc => switch_to_http2(request, |connection| control::serve(api, connection)),
    }
}

/// Agrees to the upgrade, and then passes the connection to `serve`.
fn switch_to_http2<F: Future<Output = ()> + Send>(
    request: Request,
    serve: impl FnOnce(Box<dyn Connection>) -> F + Send + 'static,
) -> Result<Response> {
    let is_http2 = request.header("upgrade") == Some("h2c");
    let pending = request.upgrade.filter(|_| is_http2);
    let pending = pending.ok_or_else(|| ApiError::invalid("the request needs Upgrade: h2c"))?;
    support::task::spawn(async move {
        if let Some(connection) = upgrade::connection(pending).await {
            serve(Box::new(connection)).await;
        }
    });
    let mut response = response::empty(StatusCode::SWITCHING_PROTOCOLS);
    let headers = [(header::CONNECTION, "Upgrade"), (header::UPGRADE, "h2c")];
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    response.headers_mut().extend(headers);
    Ok(response)
}

impl From<builder::Error> for ApiError {
    fn from(error: builder::Error) -> Self {
        match error {
            builder::Error::Invalid(_) | builder::Error::Dockerfile { .. } => Self::invalid(error),
            _ => Self::internal(error),
        }
    }
}
