//! Proxy that forwards calls to the manager that can serve them.
//!
//! ```text
//! clusterctl ─► socket of any node ─► a manager ─► the leader
//! ```
//!
//! Forwards HTTP/2 without decoding gRPC, so unary and streaming calls work alike and trailers are kept. A call is
//! retried only if it changes nothing, or if it certainly wasn't executed: there was no connection, or the answer
//! carries [`RETRY_HEADER`]. An [`Upstream`] decides where calls go.

mod replay;
mod switch;

use api::model::Message;
pub use switch::{Switch, Workers};

use crate::auth::{Access, CALLER_HEADER, Caller, Origin, PRINCIPAL_HEADER, Principal, access};
use crate::dialer::{root_cause, was_not_sent};
use futures_util::future::BoxFuture;
use http::{HeaderValue, Request, Response, Uri, request::Parts};
use replay::Replay;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::{Service, ServiceExt};

/// Header of an answer that was sent before the call was executed. The call can be retried on another manager.
pub const RETRY_HEADER: &str = "x-cluster-retry";
/// Header of a call that was sent to the presumed leader, which doesn't forward it again.
pub const HOP_HEADER: &str = "x-cluster-to-leader";
/// Header of a read that the first manager answers from its own state. A write with it is refused.
pub const STALE_HEADER: &str = "x-cluster-stale";
/// Time that a call waits for a leader.
const PATIENCE: Duration = Duration::from_secs(6);
/// Pause between two attempts while the leader doesn't change.
const PAUSE: Duration = Duration::from_millis(100);

/// Failed attempt to call a manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// `host:port`.
    pub addr: String,
    pub cause: String,
}

/// Destination of a call.
pub enum Target {
    /// This node serves it.
    Here(Routes),
    /// Another manager.
    Peer {
        /// `host:port`, for errors.
        addr: String,
        channel: Channel,
        /// True if this manager is probably the leader.
        leader: bool,
    },
    /// None now. That may change soon.
    Wait,
    /// None: the call is refused.
    Refuse(Status),
    /// None: this manager was removed from the cluster.
    Outside {
        /// Manager that reported the removal, `host:port`.
        by: String,
    },
}

/// Selects the destination of calls.
pub trait Upstream: Send + Sync + 'static {
    /// Returns the services of this node if it is a manager, leader or not.
    fn local(&self) -> Option<Routes> {
        None
    }
    /// Returns the next destination. `failures` are the attempts since the last change.
    fn pick(&self, failures: &[Failure]) -> Target;
    /// Returns once [`Upstream::pick`] may return another destination.
    fn changed(&self) -> BoxFuture<'static, ()>;
    /// Returns the message that tells a user why no manager serves the call.
    fn explain(&self, failures: Vec<Failure>) -> BoxFuture<'static, Message>;
}

/// Returns whether the leader serves this call and other nodes forward it.
#[must_use]
pub fn is_leaders(path: &str) -> bool {
    path.starts_with("/clusterd.v1.Control/")
        || matches!(
            path,
            "/clusterd.v1.Ca/CheckJoin"
                | "/clusterd.v1.Ca/ProbeJoin"
                | "/clusterd.v1.Ca/Issue"
                | "/clusterd.v1.Ca/Renew"
                | "/clusterd.v1.Raft/JoinRaft"
                | "/clusterd.v1.Raft/LeaveRaft"
        )
}

/// Puts the proxy in front of routes: calls for the leader ([`is_leaders`]) go to `upstream`, others to the routes.
#[must_use]
pub fn forward(routes: Routes, upstream: Arc<dyn Upstream>) -> ForwardService {
    ForwardService {
        inner: routes,
        upstream,
    }
}

/// Service behind the proxy.
#[derive(Clone)]
pub struct ForwardService {
    inner: Routes,
    upstream: Arc<dyn Upstream>,
}

impl tonic::server::NamedService for ForwardService {
    const NAME: &'static str = "clusterd.v1.Control";
}

/// Returns the proxy without routes, for the local socket and for this node's own calls.
#[must_use]
pub fn control(upstream: Arc<dyn Upstream>) -> ForwardService {
    forward(Routes::default(), upstream)
}

impl Service<Request<Body>> for ForwardService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Service::<Request<Body>>::poll_ready(&mut self.inner, cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if !is_leaders(request.uri().path()) {
            return Box::pin(self.inner.call(request));
        }
        let upstream = self.upstream.clone();
        let (parts, body) = request.into_parts();
        Box::pin(async move { Ok(forward_call(&*upstream, parts, body).await) })
    }
}

/// Tries managers until one accepts the call or the time is over.
async fn forward_call(upstream: &dyn Upstream, mut parts: Parts, body: Body) -> Response<Body> {
    let last_hop = parts.headers.remove(HOP_HEADER).is_some();
    if parts.headers.contains_key(STALE_HEADER) {
        // `exec` counts as a read: it changes nothing that managers decide, and users need it most while there is no
        // leader.
        let looks = [
            Access::Read,
            Access::ReadOwn,
            Access::Inspect,
            Access::Tunnel,
            Access::Exec,
        ]
        .map(Some);
        if !looks.contains(&access(parts.uri.path())) {
            return only_reads().into_http();
        }
        if let Some(mut routes) = upstream.local() {
            let Ok(response) = routes.call(rebuilt(&parts, body)).await;
            return response;
        }
    }
    let mut call = Call::new(parts, body);
    loop {
        let mut changed = upstream.changed();
        let start = Instant::now();
        // Time that a manager took to refuse the call.
        let mut refused_after = Duration::ZERO;
        let target = match upstream.pick(&call.failures) {
            // Another node's call goes on only to the leader, so that followers don't pass it around.
            Target::Peer { leader: false, .. } if is_of_other(&call.parts) => upstream.pick(&[]),
            target => target,
        };
        match target {
            Target::Refuse(status) => return status.into_http(),
            // A worker that doesn't know of this manager's removal yet can ask other managers.
            Target::Outside { by } if is_of_other(&call.parts) => {
                let text = format!("it was removed from the cluster, the manager at {by} says");
                return retry_elsewhere(text).into_http();
            }
            Target::Outside { .. } => return no_manager_answer(upstream, call.failures).await,
            Target::Here(mut routes) => {
                let request = rebuilt(&call.parts, call.replay.body());
                let Ok(response) = routes.call(request).await;
                if !wants_retry(&response) {
                    call.replay.accept();
                    return response;
                }
                if last_hop {
                    return response;
                }
                refused_after = start.elapsed();
            }
            // The sender looks for the leader again.
            _ if last_hop => return not_the_leader(),
            Target::Wait => {}
            Target::Peer {
                addr,
                channel,
                leader,
            } => {
                let request = outgoing(&call.parts, call.replay.body(), leader);
                let sent = send(channel, request);
                // A leader that is cut off doesn't answer for a long time, while the others may elect a new one soon.
                let answer = tokio::select! {
                    biased;
                    answer = sent => Some(answer),
                    () = &mut changed, if call.reads => None,
                };
                match &answer {
                    Some(Ok(_)) => refused_after = start.elapsed(),
                    Some(Err(_)) => {}
                    None => changed = upstream.changed(),
                }
                match call.after(addr, leader, answer) {
                    Next::Answer(response) => return response,
                    Next::Another => continue,
                    Next::Wait => {}
                }
            }
        }
        if Instant::now() >= call.deadline || !call.replay.can_repeat() {
            return no_manager_answer(upstream, call.failures).await;
        }
        if timeout(PAUSE, changed).await.is_ok() {
            // Prevents a busy loop when the change doesn't help.
            sleep(Duration::from_millis(5)).await;
        } else if Instant::now() + refused_after > call.deadline {
            // A leader without a majority would take the same time to refuse again.
            return no_manager_answer(upstream, call.failures).await;
        }
        if let Target::Wait = upstream.pick(&call.failures) {
            call.begin_round();
        }
    }
}

/// Call that is being forwarded.
struct Call {
    parts: Parts,
    replay: Replay,
    /// The call changes nothing, so it can be repeated.
    reads: bool,
    /// Attempts in this round.
    failures: Vec<Failure>,
    deadline: Instant,
    /// The deadline was extended already.
    renewed: bool,
}

/// Next step after an attempt.
enum Next {
    /// Return this answer.
    Answer(Response<Body>),
    /// Try another manager at once.
    Another,
    /// Try again after a change or a pause.
    Wait,
}

impl Call {
    fn new(parts: Parts, body: Body) -> Self {
        Self {
            reads: matches!(
                access(parts.uri.path()),
                Some(Access::Read | Access::ReadOwn | Access::Inspect | Access::Tunnel)
            ),
            parts,
            replay: Replay::new(body),
            failures: Vec::new(),
            deadline: Instant::now() + PATIENCE,
            renewed: false,
        }
    }

    /// Returns the next step for the answer of the manager at `addr`. `None` means that the managers changed before it
    /// answered.
    fn after(
        &mut self,
        addr: String,
        leader: bool,
        answer: Option<Result<Response<Body>, tonic::transport::Error>>,
    ) -> Next {
        match answer {
            Some(Ok(response)) if !wants_retry(&response) => {
                self.replay.accept();
                Next::Answer(response)
            }
            Some(Ok(_)) if leader => Next::Wait,
            Some(Ok(refusal)) => {
                let status = Status::from_header_map(refusal.headers());
                let cause = status.map(|status| format!("{addr}: {}", status.message()));
                self.fail(addr, cause.unwrap_or_default());
                Next::Another
            }
            Some(Err(error)) if was_not_sent(&error) => {
                self.fail(addr, root_cause(&error));
                if leader { Next::Wait } else { Next::Another }
            }
            None => {
                let cause = format!("{addr} had not answered when the managers changed");
                self.fail(addr, cause);
                self.extend_deadline();
                Next::Wait
            }
            // There is another leader by now.
            Some(Err(error)) if self.reads => {
                self.fail(addr, root_cause(&error));
                self.extend_deadline();
                Next::Wait
            }
            Some(Err(error)) => Next::Answer(broke_off(&addr, &root_cause(&error)).into_http()),
        }
    }

    fn fail(&mut self, addr: String, cause: String) {
        self.failures.retain(|failure| failure.addr != addr);
        self.failures.push(Failure { addr, cause });
    }

    /// Extends the deadline, once, by the time lost on a manager that was cut off.
    fn extend_deadline(&mut self) {
        if !std::mem::replace(&mut self.renewed, true) {
            self.deadline = Instant::now() + PATIENCE;
        }
    }

    /// Starts another round over all managers. Near the deadline, the failures are kept for the message.
    fn begin_round(&mut self) {
        if Instant::now() + 2 * PAUSE < self.deadline {
            self.failures.clear();
        }
    }
}

/// Returns the answer to a call that no manager serves.
async fn no_manager_answer(upstream: &dyn Upstream, failures: Vec<Failure>) -> Response<Body> {
    crate::messages::refusal(tonic::Code::Unavailable, upstream.explain(failures).await).into_http()
}

/// Returns whether another node sent the call.
fn is_of_other(parts: &Parts) -> bool {
    matches!(
        parts.extensions.get::<Caller>(),
        Some(Caller::Peer(..) | Caller::Ended(..))
    )
}

fn rebuilt(parts: &Parts, body: Body) -> Request<Body> {
    let mut request = Request::new(body);
    *request.method_mut() = parts.method.clone();
    *request.uri_mut() = parts.uri.clone();
    *request.version_mut() = http::Version::HTTP_2;
    *request.headers_mut() = parts.headers.clone();
    if let Some(origin) = parts.extensions.get::<Origin>() {
        request.extensions_mut().insert(*origin);
    }
    if let Some(caller) = parts.extensions.get::<Caller>() {
        request.extensions_mut().insert(caller.clone());
    }
    if let Some(principal) = parts.extensions.get::<Principal>() {
        request.extensions_mut().insert(principal.clone());
    }
    // A manager checks the rights of an account again, and tonic passes no path to a method.
    request.extensions_mut().insert(parts.uri.clone());
    request
}

fn outgoing(parts: &Parts, body: Body, leader: bool) -> Request<Body> {
    let mut request = rebuilt(parts, body);
    // The channel adds its own scheme and authority.
    if let Some(path) = parts.uri.path_and_query() {
        *request.uri_mut() = Uri::from(path.clone());
    }
    let headers = request.headers_mut();
    headers.remove(http::header::HOST);
    // Only the proxy may name the first caller.
    headers.remove(CALLER_HEADER);
    if let Some(origin) = parts.extensions.get::<Origin>()
        && let Ok(value) = HeaderValue::try_from(origin.to_string())
    {
        headers.insert(CALLER_HEADER, value);
    }
    if let Some(principal) = parts.extensions.get::<Principal>() {
        headers.insert(PRINCIPAL_HEADER, principal.to_header());
    }
    if leader {
        headers.insert(HOP_HEADER, HeaderValue::from_static("1"));
    }
    request
}

async fn send(
    mut channel: Channel,
    request: Request<Body>,
) -> Result<Response<Body>, tonic::transport::Error> {
    channel.ready().await?.call(request).await
}

fn wants_retry(response: &Response<Body>) -> bool {
    response.headers().contains_key(RETRY_HEADER)
}

/// Returns the status of a call that wasn't executed and can be retried on another manager.
pub fn retry_elsewhere(text: impl Into<String>) -> Status {
    let mut status = Status::new(Code::Unavailable, text);
    status.metadata_mut().insert(
        RETRY_HEADER,
        tonic::metadata::MetadataValue::from_static("1"),
    );
    status
}

fn only_reads() -> Status {
    Status::invalid_argument(
        "--stale is for commands that only look, and `exec`: a change needs the leader and a majority of the managers",
    )
}

fn not_the_leader() -> Response<Body> {
    retry_elsewhere("this manager does not lead").into_http()
}

fn broke_off(addr: &str, cause: &str) -> Status {
    Status::unavailable(format!(
        "the connection to manager {addr} broke off ({cause}); the call may have been done: look before you make it again"
    ))
}

#[cfg(test)]
mod tests;
