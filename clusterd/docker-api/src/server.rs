//! Serves a connection, and passes each request that its principal may make to its section.

use crate::protocol::{
    API_VERSION, ApiError, Connection, DOCKER_VERSION, Request, Response, Result, escape_targets,
};
use crate::{Api, Parts, build, containers, image, networks, swarm, system, volumes};
use docker_types::{Operation, Route};
use futures_util::future::BoxFuture;
use http::{HeaderValue, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use rpc::auth::{Principal, authorize};
use std::convert::Infallible;
use std::sync::Arc;

/// Answers the requests of a connection until it ends.
// Boxed, so that the endpoints are compiled with this crate.
pub fn serve(
    parts: Arc<Parts>,
    principal: Principal,
    connection: Box<dyn Connection>,
) -> BoxFuture<'static, ()> {
    let api = Arc::new(Api {
        parts,
        principal: principal.clone(),
    });
    serve_with(principal, connection, move |call| {
        dispatch(api.clone(), call)
    })
}

/// A request that its principal may make.
struct Call {
    operation: Operation,
    /// Name of the operation's object, or empty.
    name: String,
    request: Request,
}

/// Passes the permitted requests of a connection to `endpoints`.
fn serve_with<F>(
    principal: Principal,
    connection: Box<dyn Connection>,
    endpoints: impl Fn(Call) -> F + Send + 'static,
) -> BoxFuture<'static, ()>
where
    F: Future<Output = Result<Response>> + Send + 'static,
{
    let service = hyper::service::service_fn(move |request| {
        let answer = admit(&principal, request).map(&endpoints);
        // A task of its own, so that a client that disconnects interrupts no change.
        let answer = support::task::spawn(async move { answer?.await });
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

fn admit(principal: &Principal, request: http::Request<Incoming>) -> Result<Call> {
    tracing::debug!(method = %request.method(), path = request.uri().path(), %principal, "Docker API");
    let (method, path, request) = Request::parse(request)?;
    let (route, name) = Route::find(method.as_str(), &path).ok_or_else(|| no_route(&path))?;
    authorize(principal, route.effect, format_args!("{method} /{path}"))
        .map_err(|refusal| ApiError::new(StatusCode::FORBIDDEN, refusal))?;
    Ok(Call {
        operation: route.operation,
        name: name.to_owned(),
        request,
    })
}

async fn dispatch(api: Arc<Api>, call: Call) -> Result<Response> {
    let (api, name, request) = (&api, call.name.as_str(), call.request);
    let answer: BoxFuture<'_, _> = match call.operation {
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
        ["plugins", ..] => ApiError::unsupported(
            "clusterd does not support plugins that Docker manages; run a volume plugin as a program of the node, with its socket in /run/docker/plugins",
        ),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::response;
    use api::model::AccountRole;
    use docker_types::ROUTES;
    use rpc::auth::{Effect, Rights};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Returns true if the route's request reaches the endpoints, and false if it is forbidden.
    async fn reaches_endpoints(principal: Principal, route: &Route) -> bool {
        let (mut client, server) = tokio::io::duplex(4096);
        let operation = route.operation;
        tokio::spawn(serve_with(principal, Box::new(server), move |call| {
            assert_eq!(call.operation, operation);
            async { Ok(response::no_content()) }
        }));
        let (method, path) = (route.method, route.path_of("web"));
        let request =
            format!("{method} /v1.44{path} HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n");
        client.write_all(request.as_bytes()).await.unwrap();
        let mut reply = String::new();
        client.read_to_string(&mut reply).await.unwrap();
        match reply.split(' ').nth(1) {
            Some("204") => true,
            Some("403") => false,
            _ => panic!("{method} {path}: {reply}"),
        }
    }

    /// Docker's replies are neither redacted nor limited to stacks.
    #[tokio::test]
    async fn of_all_accounts_only_admins_reach_any_route() {
        let shop = ["shop".to_owned()];
        for (role, stacks, expected) in [
            (AccountRole::Viewer, &shop[..], false),
            (AccountRole::Viewer, &[][..], false),
            (AccountRole::Operator, &shop[..], false),
            (AccountRole::Operator, &[][..], false),
            (AccountRole::Admin, &[][..], true),
        ] {
            for route in ROUTES {
                let principal = Principal::of_account("ann", role, stacks);
                let is_allowed = reaches_endpoints(principal, route).await;
                assert_eq!(is_allowed, expected, "{route:?} {role:?} {stacks:?}");
            }
        }
    }

    #[tokio::test]
    async fn a_read_only_principal_is_refused_on_each_route_that_does_more_than_read() {
        let reader = Principal {
            rights: Rights::ReadOnly,
            ..Principal::of_uid(1000)
        };
        for route in ROUTES {
            assert!(
                reaches_endpoints(Principal::of_uid(0), route).await,
                "{route:?}"
            );
            let is_allowed = reaches_endpoints(reader.clone(), route).await;
            assert_eq!(is_allowed, route.effect == Effect::Read, "{route:?}");
        }
    }
}
