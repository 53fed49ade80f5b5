//! Serves the calls of BuildKit's services `Control` and `LLBBridge`.
//!
//! buildx doesn't parse a Dockerfile: it asks for the frontend `dockerfile.v0`, and returns the result unopened. So the
//! node needs no solver for BuildKit's graphs.

use super::grpc::{self, Body, Messages};
use super::messages::{
    Capability, FrontendResponse, FrontendResult, Name, Platform, Pong, Reference, ReturnRequest,
    SolveRequest, Worker, Workers,
};
use super::{cache, frontend, session};
use crate::Api;
use crate::protocol::Connection;
use futures_util::stream;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::convert::Infallible;
use std::sync::Arc;
use tonic::Status;

/// Features of the bridge. The last three let one build use the result of another.
const CAPABILITIES: [&str; 4] = [
    "return",
    "proto.refarray",
    "reference.output",
    "gateway.evaluate",
];
/// Size of the buffer of a session that runs inside a call.
const PIPE_BYTES: usize = 64 << 10;
/// Maximum number of calls on one connection. Each build of a Compose project has three at once.
const CALLS_MAX: u32 = 4096;

/// Answers the calls of a connection until it ends.
pub(super) async fn serve(api: Arc<Api>, connection: Box<dyn Connection>) {
    let service = hyper::service::service_fn(move |request| {
        let answer = Box::pin(call(api.clone(), request));
        async { Ok::<_, Infallible>(answer.await.unwrap_or_else(|status| grpc::failure(&status))) }
    });
    let mut server = http2::Builder::new(TokioExecutor::new());
    server.max_concurrent_streams(CALLS_MAX);
    // Clients open several connections, and close some without a byte.
    let _ = server
        .serve_connection(TokioIo::new(connection), service)
        .await;
}

async fn call(
    api: Arc<Api>,
    request: http::Request<Incoming>,
) -> Result<http::Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let (mut messages, builds) = (Messages::new(body), &api.buildkit.builds);
    let bridged = || {
        let id = head.headers.get("buildkit-controlapi-buildid");
        builds.meet(id.and_then(|id| id.to_str().ok()).unwrap_or_default())
    };
    let path = head.uri.path();
    tracing::debug!(path, "BuildKit");
    Ok(
        match path.strip_prefix("/moby.buildkit.v1.").unwrap_or_default() {
            "Control/ListWorkers" => grpc::reply(&workers(&api)),
            "Control/Solve" => {
                let request: SolveRequest = messages.one().await?;
                grpc::reply(
                    &builds
                        .meet(&request.id)?
                        .solve(api.clone(), request)
                        .await?,
                )
            }
            "Control/Status" => grpc::response(
                builds
                    .meet(&messages.one::<Name>().await?.name)?
                    .progress()?,
            ),
            "Control/Session" => {
                let invitation = api.buildkit.sessions.invite(&head.headers)?;
                let (near, far) = tokio::io::duplex(PIPE_BYTES);
                let (reader, writer) = tokio::io::split(far);
                support::task::spawn(invitation.serve(Box::new(near)));
                support::task::spawn(session::write_messages(messages, writer));
                grpc::response(session::read_messages(reader))
            }
            "Control/DiskUsage" => {
                grpc::reply(&cache::usage(api.clone(), messages.one().await?).await?)
            }
            "Control/Prune" => {
                let removed = cache::prune_records(api.clone(), messages.one().await?).await?;
                grpc::response(stream::iter(
                    removed.into_iter().map(|record| grpc::encode(&record)),
                ))
            }
            "frontend.LLBBridge/Ping" => {
                let enabled = |id: &str| Capability {
                    id: id.into(),
                    enabled: true,
                };
                let capabilities = CAPABILITIES.map(enabled).into();
                grpc::reply(&Pong { capabilities })
            }
            "frontend.LLBBridge/Solve" => {
                let id = bridged()?.run(api.clone(), messages.one().await?).await?;
                let reference = Some(Reference {
                    id: id.hex(),
                    definition: Some(frontend::definition_of(id)),
                });
                let result = Some(FrontendResult { reference });
                grpc::reply(&FrontendResponse { result })
            }
            // The result of `Solve` is complete already.
            "frontend.LLBBridge/Evaluate" => grpc::reply(&()),
            "frontend.LLBBridge/Return" => {
                let request: ReturnRequest = messages.one().await?;
                bridged()?.conclude(request.error);
                grpc::reply(&())
            }
            _ => {
                return Err(Status::unimplemented(format!(
                    "clusterd does not support {path}"
                )));
            }
        },
    )
}

/// Describes the node. It has no label for a snapshotter, so clients refuse several platforms and attestations.
fn workers(api: &Api) -> Workers {
    let images::Platform {
        architecture, os, ..
    } = images::Platform::host();
    let gateway = "org.mobyproject.buildkit.worker.moby.host-gateway-ip";
    Workers {
        workers: vec![Worker {
            id: api.hostname.clone(),
            labels: [(gateway.into(), frontend::HOST_GATEWAY.into())].into(),
            platforms: vec![Platform { architecture, os }],
        }],
    }
}
