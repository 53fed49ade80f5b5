//! Serves a connection, and passes each request to its section.

use crate::protocol::{
    API_VERSION, ApiError, Connection, DOCKER_VERSION, Request, Response, Result, escape_targets,
};
use crate::{Api, build, containers, image, networks, swarm, system, volumes};
use docker_types::{Operation, Route};
use futures_util::future::BoxFuture;
use http::HeaderValue;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::sync::Arc;

/// Answers the requests of a connection until it ends.
// Boxed, so that the endpoints are compiled with this crate.
pub fn serve(api: Arc<Api>, connection: Box<dyn Connection>) -> BoxFuture<'static, ()> {
    let service = hyper::service::service_fn(move |request| {
        // A task of its own, so that a client that disconnects interrupts no change.
        let answer = tokio::spawn(route(api.clone(), request));
        async move {
            let answer = answer
                .await
                .unwrap_or_else(|error| Err(ApiError::internal(error)));
            Ok::<_, Infallible>(with_headers(answer.unwrap_or_else(ApiError::into_response)))
        }
    });
    Box::pin(async move {
        let served = http1::Builder::new()
            .title_case_headers(true)
            .serve_connection(TokioIo::new(escape_targets(connection)), service)
            .with_upgrades();
        if let Err(error) = served.await {
            tracing::debug!(%error, "a connection to the Docker API failed");
        }
    })
}

async fn route(api: Arc<Api>, request: http::Request<hyper::body::Incoming>) -> Result<Response> {
    tracing::debug!(method = %request.method(), path = request.uri().path(), "Docker API");
    let (method, path, request) = Request::parse(request)?;
    let (route, name) = Route::find(method.as_str(), &path).ok_or_else(|| no_route(&path))?;
    let api = &api;
    let answer: BoxFuture<'_, _> = match route.operation {
        Operation::Containers(op) => Box::pin(containers::route(api, op, name, request)),
        Operation::Container(op) => Box::pin(containers::route_one(api, op, name, request)),
        Operation::Image(op) => Box::pin(image::route(api, op, name, request)),
        Operation::Build(op) => Box::pin(build::route(api, op, request)),
        Operation::Network(op) => Box::pin(networks::route(api, op, name, request)),
        Operation::Volume(op) => Box::pin(volumes::route(api, op, name, request)),
        Operation::Membership(op) => Box::pin(swarm::route_membership(api, op, request)),
        Operation::Swarm(op) => Box::pin(swarm::route(api, op, name, request)),
        Operation::System(op) => Box::pin(system::route(api, op, name, request)),
    };
    answer.await
}

/// Returns the refusal of a request that is no operation.
fn no_route(path: &str) -> ApiError {
    match path.split('/').collect::<Vec<_>>().as_slice() {
        ["plugins", ..] => ApiError::unsupported("clusterd does not support plugins"),
        ["containers", _, "checkpoints", ..] => {
            ApiError::unsupported("clusterd does not support checkpoints")
        }
        _ => ApiError::not_found("page not found"),
    }
}

fn with_headers(mut response: Response) -> Response {
    for (name, value) in [
        ("api-version", format!("1.{API_VERSION}")),
        ("ostype", "linux".to_owned()),
        ("docker-experimental", "false".to_owned()),
        ("server", format!("Docker/{DOCKER_VERSION} (linux)")),
    ] {
        if let Ok(value) = HeaderValue::try_from(value) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}
