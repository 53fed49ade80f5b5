//! Sends an admitted request to a back end, with retries and a bounded wait.

use super::{
    admit::Admitted,
    check,
    exchange::{Exchange, millis_or},
    reply::Source,
};
use crate::{
    Failure, Scheme, Symptom,
    active::ActiveRoute,
    backend::{Download, Link, Need, Pool, SendError},
    client::{Client, address_text},
    metrics::RouteCounters,
    rules::{
        balance::{self, Standing},
        headers::{self, Forwarding},
        path, redirect,
        retry::{Next, Retries},
        sticky,
        target::{self, Target},
    },
    upload::{Attempt, Upload},
};
use http::{
    HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, Version,
    header::{CONTENT_LENGTH, CONTENT_TYPE, HOST, SET_COOKIE},
    request::Parts,
    uri::PathAndQuery,
};
use http_body::Body;
use hyper::body::Incoming;
use std::{
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, timeout_at};

/// Pause before back ends that have all failed are tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Back ends that a request tries even if its time to wait is over.
const TRIES_MIN: usize = 3;

/// The state of a request between its rounds.
pub(super) struct Forwarder<'a> {
    client: &'a Client,
    head: &'a Parts,
    target: &'a Target<'a>,
    is_grpc: bool,
    /// Back ends that have failed since the last pause.
    tried: Vec<Arc<Pool>>,
    retries: Retries,
    /// Result if the time to wait ends.
    failure: Failure,
    /// Time at which the request first lacked a back end.
    delayed_since: Option<Instant>,
    waiting: Option<Waiting>,
    /// URL of the route whose checker has admitted the request, and the headers of its answer.
    pass: Option<Box<(Arc<str>, HeaderMap)>>,
}

/// A place among a route's waiting requests.
struct Waiting(Arc<RouteCounters>);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.waiting.leave();
    }
}

impl<'a> Forwarder<'a> {
    pub fn new(client: &'a Client, head: &'a Parts, target: &'a Target<'a>) -> Self {
        Self {
            client,
            head,
            target,
            is_grpc: target::is_grpc(head),
            tried: Vec::new(),
            retries: Retries::default(),
            failure: Failure::NoBackend,
            delayed_since: None,
            waiting: None,
            pass: None,
        }
    }

    pub fn is_checked(&self, admitted: &Admitted<'_>) -> bool {
        self.pass
            .as_ref()
            .is_some_and(|pass| pass.0 == admitted.route.url)
    }

    /// Passes the cookies of the checker's answer on: it may have renewed the session.
    pub fn add_cookies(&self, headers: &mut HeaderMap) {
        for cookie in self
            .pass
            .iter()
            .flat_map(|pass| pass.1.get_all(http::header::SET_COOKIE))
        {
            headers.append(http::header::SET_COOKIE, cookie.clone());
        }
    }

    /// Asks the route's checker, or waits for one. Returns its refusal, or `None` if another round is due.
    pub async fn check(
        &mut self,
        admitted: &Admitted<'_>,
        exchange: &mut Exchange,
    ) -> Result<Option<Response<Source>>, Failure> {
        let route = &*admitted.route;
        let question = self.question(admitted).ok_or(Failure::InvalidRoute)?;
        let (answer, link) = match check::ask(&self.client.shared, route, question).await {
            Ok(answered) => answered,
            Err(reason) => {
                route.counters.count_error(reason);
                self.failure = Failure::NoChecker;
                exchange.symptom = Some(Symptom::NoResponse);
                return self.wait(admitted).await.map(|()| None);
            }
        };
        (self.failure, exchange.symptom) = (Failure::NoBackend, None);
        if !answer.status().is_success() {
            return accept(answer, link, false, exchange).map(Some);
        }
        let (head, body) = answer.into_parts();
        Download { body, link }.discard();
        self.pass = Some(Box::new((route.url.clone(), head.headers)));
        Ok(None)
    }

    fn question(&self, admitted: &Admitted<'_>) -> Option<Request<()>> {
        let mut question = Request::get(&admitted.route.spec.checker.as_ref()?.path)
            .body(())
            .ok()?;
        let facts = Forwarding {
            prefix: None,
            upgrade: None,
            length: Some(0),
            version: Version::HTTP_11,
            ..self.facts(admitted, &Upload::default()).ok()?
        };
        let mut fields = headers::for_backend(self.head, facts);
        fields.remove(CONTENT_LENGTH);
        // The checker's rules for `/admin` must also meet `//admin`.
        let uri = self.target.with_query(&self.target.path);
        fields.insert(
            "x-forwarded-method",
            self.head.method.as_str().parse().ok()?,
        );
        fields.insert("x-forwarded-uri", headers::text_value(&uri)?);
        *question.headers_mut() = fields;
        Some(question)
    }

    /// Tries one back end, or waits for one. Returns `None` if another round is due.
    pub async fn round(
        &mut self,
        admitted: &Admitted<'_>,
        exchange: &mut Exchange,
    ) -> Result<Option<Response<Source>>, Failure> {
        let (route, shared) = (&*admitted.route, &self.client.shared);
        let sticky = self.sticky(route);
        let Some(index) = self.choose(route, sticky) else {
            return Box::pin(self.wait(admitted)).await.map(|()| None);
        };
        let pool = &route.pools[index];
        exchange.pool = Some(pool.clone());
        let upgrade = self.upgrade(&exchange.upload);
        let need = Need {
            is_http2: self.is_grpc,
            is_repeatable: self.head.method.is_idempotent() && exchange.upload.is_small(),
            is_stream: upgrade.is_some() || !exchange.upload.is_small(),
            is_new: self.retries.avoids_pool,
        };
        let mut link = match pool
            .link(need, &*shared.connector, shared.limits.connect)
            .await
        {
            Ok(link) => link,
            Err(error) => {
                exchange.blame_backend(format_args!("connecting: {error}"));
                exchange.symptom = Some(Symptom::NoConnection);
                return self
                    .exclude(route, pool, Failure::Unreachable)
                    .map(|()| None);
            }
        };
        (self.waiting, exchange.symptom) = (None, None);
        let sent = {
            let sending = pin!(link.send(self.request(admitted, &exchange.upload)?));
            within(
                self.response_max(exchange, route),
                &exchange.upload,
                sending,
            )
            .await
        };
        let mut response = match sent {
            Some(Ok(response)) => accept(response, link, upgrade.is_some(), exchange)?,
            Some(Err(error)) => return self.recover(error, route, pool, exchange).map(|()| None),
            None => {
                exchange.blame_backend("no response in time");
                return Err(Failure::Timeout);
            }
        };
        match response.status().is_server_error() {
            true => exchange.symptom = Some(Symptom::ServerError),
            false
                if self.head.method == Method::GET
                    && admitted.origin.scheme == Scheme::Https
                    && redirect::is_loop(self.target, &response) =>
            {
                exchange.symptom = Some(Symptom::SelfRedirect);
            }
            false => route.health.note_success(),
        }
        if let Some(name) = route
            .spec
            .sticky_cookie
            .as_ref()
            .filter(|_| sticky != Some(index))
            && let Some(cookie) =
                sticky::set_cookie(name, &pool.token, &route.path, admitted.origin.scheme)
        {
            response.headers_mut().append(SET_COOKIE, cookie);
        }
        Ok(Some(response))
    }

    fn sticky(&self, route: &ActiveRoute) -> Option<usize> {
        let mut tokens = sticky::tokens(&self.head.headers, route.spec.sticky_cookie.as_ref()?);
        tokens.find_map(|token| route.pools.iter().position(|p| p.token.as_bytes() == token))
    }

    fn choose(&self, route: &ActiveRoute, sticky: Option<usize>) -> Option<usize> {
        let turn = || route.counters.next_turn();
        balance::choose(route.pools.len(), turn, sticky, |index| {
            let pool = &route.pools[index];
            if self.tried.iter().any(|tried| Arc::ptr_eq(tried, pool)) {
                Standing::Tried
            } else if pool.is_suspect() {
                Standing::Suspect
            } else if route.spec.far_backends.contains(&index) {
                Standing::Far
            } else {
                Standing::Good
            }
        })
    }

    fn upgrade(&self, upload: &Upload) -> Option<&'a HeaderValue> {
        let is_possible = self.head.version == Version::HTTP_11 && upload.length == Some(0);
        headers::upgrade(&self.head.headers).filter(|_| is_possible)
    }

    fn response_max(&self, exchange: &Exchange, route: &ActiveRoute) -> Duration {
        // A stream of gRPC may send its head with its first message.
        let default = match self.is_grpc {
            true => exchange.silence_max(),
            false => self.client.shared.limits.response,
        };
        millis_or(route.spec.timeouts.response_ms, default)
    }

    fn wait_deadline(&mut self, route: &ActiveRoute) -> Instant {
        let wait = millis_or(route.spec.timeouts.wait_ms, self.client.shared.limits.wait);
        *self.delayed_since.get_or_insert_with(Instant::now) + wait
    }

    /// Excludes a back end until the next pause. Fails if there is no time for another.
    fn exclude(
        &mut self,
        route: &ActiveRoute,
        pool: &Arc<Pool>,
        failure: Failure,
    ) -> Result<(), Failure> {
        self.tried.push(pool.clone());
        self.failure = failure;
        match self.wait_deadline(route) <= Instant::now() && self.tried.len() >= TRIES_MIN {
            true => Err(failure),
            false => Ok(()),
        }
    }

    /// Waits for another table, or for the time to try the failed back ends again.
    async fn wait(&mut self, admitted: &Admitted<'_>) -> Result<(), Failure> {
        let (route, shared) = (&admitted.route, &self.client.shared);
        let (deadline, now) = (self.wait_deadline(route), Instant::now());
        let mut has_place = true;
        if self.waiting.is_none() {
            has_place = route
                .counters
                .waiting
                .enter(shared.limits.waiting_per_route)
                // The other half stays for the routes that work.
                || shared.counters.requests.get() <= shared.limits.requests / 2;
            self.waiting = Some(Waiting(route.counters.clone()));
        }
        if deadline <= now || !has_place {
            if self.failure == Failure::NoBackend {
                route.counters.count_error("no back end is ready".into());
            }
            return Err(self.failure);
        }
        let end = match route.pools.is_empty() && route.checkers.is_empty() {
            true => deadline,
            false => deadline.min(now + RETRY_PAUSE),
        };
        let _ = timeout_at(end, shared.table_changed(admitted.table_version)).await;
        self.tried.clear();
        Ok(())
    }

    /// Prepares the next round after a request got no response. Fails if the request must not be repeated.
    fn recover(
        &mut self,
        error: SendError,
        route: &ActiveRoute,
        pool: &Arc<Pool>,
        exchange: &Exchange,
    ) -> Result<(), Failure> {
        let has_body = exchange.upload.rewind();
        if let Some(failure) = exchange.upload.failure() {
            return Err(failure);
        }
        let loss = match error {
            SendError::Lost(loss) => loss,
            SendError::InvalidResponse(error) => {
                exchange.blame_backend(error);
                return Err(Failure::InvalidResponse);
            }
        };
        let next = self
            .retries
            .after(loss, self.head.method.is_idempotent(), has_body);
        if next != Next::Reconnect {
            exchange.blame_backend("the connection ended before the response");
        }
        match next {
            Next::Reconnect => Ok(()),
            Next::Elsewhere => self.exclude(route, pool, Failure::BackendClosed),
            Next::Fail => Err(Failure::BackendClosed),
        }
    }

    fn facts<'f>(
        &'f self,
        admitted: &'f Admitted<'_>,
        upload: &Upload,
    ) -> Result<Forwarding<'f>, Failure> {
        let Admitted { route, origin, .. } = admitted;
        let version = match self.is_grpc {
            true => Version::HTTP_2,
            false => Version::HTTP_11,
        };
        let host = match self.head.headers.get(HOST) {
            Some(host) => host.clone(),
            None => self
                .target
                .authority
                .parse()
                .or(Err(Failure::InvalidHost))?,
        };
        let client_text = |address| match address == self.client.peer {
            true => self.client.peer_text.clone(),
            false => address_text(address),
        };
        Ok(Forwarding {
            host,
            port: self.target.port,
            scheme: origin.scheme,
            peer: &self.client.peer_text,
            is_relayed: origin.is_relayed,
            client: origin.address.map(client_text),
            prefix: route.stripped.as_ref(),
            user: admitted.user.as_ref(),
            upgrade: self.upgrade(upload),
            length: upload.length,
            version,
        })
    }

    fn request(
        &self,
        admitted: &Admitted<'_>,
        upload: &Upload,
    ) -> Result<Request<Attempt>, Failure> {
        let (route, facts) = (&admitted.route, self.facts(admitted, upload)?);
        let uri = self.uri(admitted).or(Err(Failure::InvalidPath))?;
        let mut request = Request::new(upload.attempt(route.spec.body_bytes_max));
        *request.method_mut() = self.head.method.clone();
        *request.uri_mut() = uri;
        *request.version_mut() = facts.version;
        *request.headers_mut() = headers::for_backend(self.head, facts);
        // hyper keeps the case of the headers' names in the extensions.
        *request.extensions_mut() = self.head.extensions.clone();
        if let Some(pass) = &self.pass {
            headers::replace_named(request.headers_mut(), &route.headers.copied, &pass.1);
        }
        Ok(request)
    }

    fn uri(&self, admitted: &Admitted<'_>) -> http::Result<Uri> {
        let route = &admitted.route;
        let depth = route.stripped.as_ref().map_or(0, |_| route.depth);
        let path = match path::behind(admitted.path, depth) {
            "" => "/",
            path => path,
        };
        let resource = match self.head.uri.path_and_query() {
            Some(sent) if sent.path() == path && sent.as_str().starts_with('/') => sent.clone(),
            _ => PathAndQuery::try_from(self.target.with_query(path))?,
        };
        if !self.is_grpc {
            return Ok(resource.into());
        }
        let has_tls = route.spec.backends.iter().any(|it| it.tls_name.is_some());
        let uri = Uri::builder()
            .scheme(if has_tls { "https" } else { "http" })
            .authority(self.target.authority);
        uri.path_and_query(resource).build()
    }
}

/// Returns `None` if a future takes longer than `limit` after the last progress of the request's body.
async fn within<F: Future>(
    limit: Duration,
    upload: &Upload,
    mut future: Pin<&mut F>,
) -> Option<F::Output> {
    let mut deadline = Instant::now() + limit;
    loop {
        if let Ok(output) = timeout_at(deadline, future.as_mut()).await {
            return Some(output);
        }
        deadline = upload.progress()? + limit;
        if deadline <= Instant::now() {
            return None;
        }
    }
}

/// Turns a back end's response into the one for the client.
fn accept(
    response: Response<Incoming>,
    mut link: Link,
    asked_upgrade: bool,
    exchange: &Exchange,
) -> Result<Response<Source>, Failure> {
    let invalid = |cause| {
        exchange.blame_backend(cause);
        Failure::InvalidResponse
    };
    let (mut parts, body) = response.into_parts();
    if !target::has_clear_length(&parts.headers) {
        return Err(invalid("the length of the response is ambiguous"));
    }
    exchange.upload.stop_keeping();
    parts.version = Version::HTTP_11;
    if parts.status == StatusCode::SWITCHING_PROTOCOLS {
        let protocol = headers::upgrade(&parts.headers).filter(|_| asked_upgrade);
        let tunnel = protocol.cloned().zip(link.into_tunnel());
        let (protocol, (wire, early)) = tunnel.ok_or_else(|| invalid("unexpected upgrade"))?;
        headers::remove_hop_by_hop(&mut parts.headers);
        headers::set_upgrade(&mut parts.headers, protocol);
        return Ok(Response::from_parts(parts, Source::Tunnel(wire, early)));
    }
    headers::remove_hop_by_hop(&mut parts.headers);
    let kind = parts.headers.get(CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"text/event-stream")) {
        link.stop_counting();
    }
    // Clients of HTTP/2 wait for a body of this length.
    if parts.status == StatusCode::NO_CONTENT && body.is_end_stream() {
        parts.headers.remove(CONTENT_LENGTH);
    }
    Ok(Response::from_parts(
        parts,
        Source::Backend(Download { body, link }),
    ))
}
