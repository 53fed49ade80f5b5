//! Middleware that checks each call against the access table.

use super::{CALLER_HEADER, Caller, Denied, PRINCIPAL_HEADER, Policy, decide, identify};
use crate::certificate::Certificate;
use crate::clock::now;
use api::message;
use futures_util::future::{Either, Ready, ready};
use http::{Request, Response};
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Code;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo, UdsConnectInfo};
use tower::Service;
use tower::util::BoxCloneSyncService;

/// Service that answers calls, with its type erased. Services exchange [`Body`] and wrap it where they need another
/// type.
pub type Calls = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// Puts the access check in front of a service.
#[must_use]
pub fn guard<S>(inner: S, policy: Arc<dyn Policy>) -> Calls
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
{
    Calls::new(AuthService { inner, policy })
}

/// Service behind the access check. Calls that pass carry their [`super::Origin`], their [`super::Principal`] and the
/// [`Caller`] as extensions.
#[derive(Clone)]
struct AuthService<S> {
    inner: S,
    policy: Arc<dyn Policy>,
}

impl<S> Service<Request<Body>> for AuthService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, Ready<Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let caller = caller(request.extensions(), &*self.policy);
        let claim = request
            .headers()
            .get(CALLER_HEADER)
            .and_then(|value| value.to_str().ok());
        let (path, policy) = (request.uri().path(), &*self.policy);
        let decision = decide(path, &caller, claim, policy).and_then(|origin| {
            let socket = request.extensions().get::<UdsConnectInfo>();
            let uid = socket.and_then(|socket| Some(socket.peer_cred?.uid()));
            let claim = request.headers().get(PRINCIPAL_HEADER);
            Ok((origin, identify(path, &caller, uid, claim, policy)?))
        });
        request.headers_mut().remove(CALLER_HEADER);
        request.headers_mut().remove(PRINCIPAL_HEADER);
        match decision {
            Ok((origin, principal)) => {
                request.extensions_mut().insert(principal);
                request.extensions_mut().insert(origin);
                request.extensions_mut().insert(caller);
                Either::Left(self.inner.call(request))
            }
            Err(denied) => {
                tracing::debug!(path = request.uri().path(), ?caller, "denied: {denied}");
                Either::Right(ready(Ok(status(&denied).into_http())))
            }
        }
    }
}

fn status(denied: &Denied) -> Status {
    let code = match denied {
        Denied::NoSuchCall(_) => Code::Unimplemented,
        Denied::Unidentified(_) | Denied::Strange(_) => Code::Unauthenticated,
        Denied::Gone { for_good, .. } => {
            return crate::removed_node::refusal(denied.message(), *for_good);
        }
        _ => Code::PermissionDenied,
    };
    crate::messages::refusal(code, denied.message())
}

/// Returns true if a certificate that isn't valid now still identifies its node. A removed node must learn of its removal,
/// or it could continue the cluster a second time.
pub(super) fn has_standing(certificate: &Certificate, policy: &dyn Policy) -> bool {
    let (node, role) = (certificate.identity.node, certificate.identity.role);
    certificate.is_renewable(now(), policy.certificate(node).as_ref())
        || policy.is_gone(node)
        || (role == api::model::Role::Manager && policy.has_no_state())
}

/// Returns the caller, from what the listener recorded about the connection. Other listeners may add a [`Caller`]
/// themselves.
fn caller(extensions: &http::Extensions, policy: &dyn Policy) -> Caller {
    if let Some(caller) = extensions.get::<Caller>() {
        return caller.clone();
    }
    if let Some(info) = extensions.get::<TlsConnectInfo<TcpConnectInfo>>() {
        let addr: Option<IpAddr> = info.get_ref().remote_addr().map(|addr| addr.ip());
        let certificates = info.peer_certs();
        return match certificates.as_deref().and_then(|chain| chain.first()) {
            None => Caller::Unknown(addr),
            // Checked at each call: a connection may outlive the certificate it was made with.
            Some(certificate) => match Certificate::from_der(certificate) {
                Ok(read) if read.is_valid(now()) => Caller::Peer(read.identity, addr),
                Ok(read) => match has_standing(&read, policy) {
                    true => Caller::Ended(read.identity, addr),
                    false => Caller::Strange(message!(
                        "node {} shows a certificate that expired over 90 days ago and is not its newest one, as after restoring an \
                         old disk",
                        read.identity.node;
                        "on that machine, run {command}, which deletes no volume" => leave_force();
                        "on a manager, run {command}, and then join the machine again" => node_rm_force(&read.identity.node.to_string())
                    )),
                },
                Err(error) => Caller::Strange(error.to_string().into()),
            },
        };
    }
    if extensions.get::<UdsConnectInfo>().is_some() {
        return Caller::Local;
    }
    Caller::Unknown(None)
}
