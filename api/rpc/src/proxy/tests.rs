use super::*;
use bytes::Bytes;
use futures_util::stream;
use http::HeaderMap;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tokio_util::sync::CancellationToken;
use tokio_util::sync::DropGuard;
use tonic::transport::{Endpoint, Server};

const PATH: &str = "/clusterd.v1.Control/Exec";

/// First caller that each call named, and whether the call was marked for the leader.
type Claims = Arc<Mutex<Vec<(Option<String>, bool)>>>;

/// Server that answers each call with the call's own body and trailers, or the first calls with a status.
struct Echo {
    addr: String,
    calls: Arc<AtomicUsize>,
    claims: Claims,
    _stop: DropGuard,
}

async fn echo(first: Vec<Status>) -> Echo {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let stop = CancellationToken::new();
    let calls = Arc::new(AtomicUsize::new(0));
    let claims = Claims::default();
    let (count, seen, first) = (
        calls.clone(),
        claims.clone(),
        Arc::new(Mutex::new(VecDeque::from(first))),
    );
    let service = tower::service_fn(move |request: Request<Body>| {
        count.fetch_add(1, Ordering::SeqCst);
        let header = |name: &str| {
            request
                .headers()
                .get(name)
                .map(|v| v.to_str().unwrap().to_owned())
        };
        seen.lock()
            .unwrap()
            .push((header(CALLER_HEADER), header(HOP_HEADER).is_some()));
        let refused = first.lock().unwrap().pop_front();
        async move {
            if let Some(status) = refused {
                return Ok::<_, Infallible>(status.into_http());
            }
            let (tx, rx) = mpsc::channel(4);
            tokio::spawn(async move {
                let mut body = request.into_body();
                while let Some(Ok(frame)) = body.frame().await {
                    if tx.send(Ok::<_, Status>(frame)).await.is_err() {
                        return;
                    }
                }
                let trailers =
                    HeaderMap::from_iter([("grpc-status".parse().unwrap(), "7".parse().unwrap())]);
                let _ = tx.send(Ok(Frame::trailers(trailers))).await;
            });
            Ok(Response::new(Body::new(StreamBody::new(
                ReceiverStream::new(rx),
            ))))
        }
    });
    let incoming = TcpListenerStream::new(listener);
    let token = stop.clone();
    tokio::spawn(async move {
        Server::builder()
            .serve_with_incoming_shutdown(service, incoming, token.cancelled_owned())
            .await
    });
    Echo {
        addr,
        calls,
        claims,
        _stop: stop.drop_guard(),
    }
}

/// Upstream that returns a list of destinations in turn, and then the last one.
struct Script {
    targets: Mutex<VecDeque<String>>,
    leader: bool,
}

impl Script {
    fn new(targets: &[&str], leader: bool) -> Arc<Self> {
        let targets = targets.iter().map(|addr| (*addr).to_owned()).collect();
        Arc::new(Self {
            targets: Mutex::new(targets),
            leader,
        })
    }
}

impl Upstream for Script {
    fn pick(&self, failures: &[Failure]) -> Target {
        let mut targets = self.targets.lock().unwrap();
        let addr = if targets.len() > 1 {
            targets.pop_front()
        } else {
            targets.front().cloned()
        };
        match addr {
            Some(addr) if addr != "-" && failures.iter().all(|failure| failure.addr != addr) => {
                let endpoint = Endpoint::from_shared(format!("http://{addr}")).unwrap();
                Target::Peer {
                    channel: endpoint.connect_lazy(),
                    addr,
                    leader: self.leader,
                }
            }
            _ => Target::Wait,
        }
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    fn explain(&self, failures: Vec<Failure>) -> BoxFuture<'static, api::model::Message> {
        let tried: Vec<_> = failures.into_iter().map(|failure| failure.addr).collect();
        Box::pin(std::future::ready(api::message!(
            "tried {}",
            tried.join(", ")
        )))
    }
}

/// Returns an address without a listener.
async fn nobody() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    listener.local_addr().unwrap().to_string()
}

fn request(body: Body) -> Request<Body> {
    let mut request = Request::post(PATH)
        .header("content-type", "application/grpc")
        .body(body)
        .unwrap();
    request
        .extensions_mut()
        .insert(Origin::operator(Some(api::model::NodeId(5))));
    request
}

fn full(text: &'static str) -> Body {
    Body::new(StreamBody::new(stream::iter([Ok::<_, Status>(
        Frame::data(Bytes::from_static(text.as_bytes())),
    )])))
}

async fn call(upstream: Arc<dyn Upstream>, request: Request<Body>) -> Response<Body> {
    control(upstream).call(request).await.unwrap()
}

fn status_of(response: &Response<Body>) -> Status {
    Status::from_header_map(response.headers()).expect("no status")
}

#[tokio::test]
async fn frames_are_streamed_both_ways_and_trailers_are_kept() {
    let echo = echo(vec![]).await;
    let (tx, rx) = mpsc::channel(1);
    let body = Body::new(StreamBody::new(ReceiverStream::new(rx)));
    let response = call(Script::new(&[&echo.addr], true), request(body)).await;
    let mut answer = response.into_body();
    for text in ["one", "two"] {
        // The second frame is sent only after the first came back: the proxy must not wait for the end.
        tx.send(Ok::<_, Status>(Frame::data(Bytes::from_static(
            text.as_bytes(),
        ))))
        .await
        .unwrap();
        let frame = answer.frame().await.unwrap().unwrap();
        assert_eq!(frame.into_data().unwrap(), text);
    }
    drop(tx);
    let last = answer
        .frame()
        .await
        .unwrap()
        .unwrap()
        .into_trailers()
        .unwrap();
    assert_eq!(last["grpc-status"], "7");
    let claims = echo.claims.lock().unwrap().clone();
    assert_eq!(
        claims,
        [(
            Some(Origin::operator(Some(api::model::NodeId(5))).to_string()),
            true
        )]
    );
}

#[tokio::test]
async fn unreachable_managers_are_skipped_and_listed_if_none_answers() {
    let (echo, dead) = (echo(vec![]).await, nobody().await);
    let response = call(Script::new(&[&dead, &echo.addr], false), request(full("x"))).await;
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "x"
    );

    let response = call(Script::new(&[&dead], false), request(full("x"))).await;
    assert_eq!(status_of(&response).code(), Code::Unavailable);
    assert_eq!(status_of(&response).message(), format!("tried {dead}"));
}

#[tokio::test]
async fn a_call_that_was_not_executed_is_retried_with_its_whole_body() {
    let echo = echo(vec![retry_elsewhere("not me"), retry_elsewhere("not me")]).await;
    let response = call(Script::new(&[&echo.addr], true), request(full("whole"))).await;
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "whole"
    );
    assert_eq!(echo.calls.load(Ordering::SeqCst), 3);
}

#[tokio::test]
async fn a_manager_that_answers_retry_elsewhere_is_skipped() {
    let (out, echo) = (
        echo(vec![retry_elsewhere("removed")]).await,
        echo(vec![]).await,
    );
    let targets = [&*out.addr, &*echo.addr];
    let response = call(Script::new(&targets, false), request(full("x"))).await;
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "x"
    );
    assert_eq!(out.calls.load(Ordering::SeqCst), 1);
}

/// Upstream of a manager that was removed from the cluster.
struct Out;

impl Upstream for Out {
    fn pick(&self, _: &[Failure]) -> Target {
        Target::Outside { by: "b:1".into() }
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    fn explain(&self, _: Vec<Failure>) -> BoxFuture<'static, api::model::Message> {
        Box::pin(std::future::ready("leave here".into()))
    }
}

#[tokio::test]
async fn only_users_of_a_removed_manager_are_told_to_leave() {
    let here = call(Arc::new(Out), request(full("x"))).await;
    assert_eq!(status_of(&here).message(), "leave here");
    assert!(!here.headers().contains_key(RETRY_HEADER));
    let mut of_worker = request(full("x"));
    let worker = crate::identity::Identity {
        cluster: api::model::ClusterId(1),
        node: api::model::NodeId(6),
        role: api::model::Role::Worker,
    };
    of_worker
        .extensions_mut()
        .insert(Caller::Peer(worker, None));
    let there = call(Arc::new(Out), of_worker).await;
    assert!(there.headers().contains_key(RETRY_HEADER));
    assert!(status_of(&there).message().contains("b:1"));
}

/// Returns the address of a server that accepts one call and closes the connection.
async fn gone() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut taken = Vec::new();
        while !taken.windows(4).any(|bytes| bytes == b"body") {
            tokio::io::AsyncReadExt::read_buf(&mut stream, &mut taken)
                .await
                .unwrap();
        }
    });
    addr
}

#[tokio::test]
async fn a_call_whose_connection_broke_is_retried_only_if_it_reads() {
    for (path, again) in [("ListNodes", true), ("DeployStack", false)] {
        let (gone, echo) = (gone().await, echo(vec![]).await);
        let mut request = request(full("body"));
        *request.uri_mut() = format!("/clusterd.v1.Control/{path}").parse().unwrap();
        let response = call(Script::new(&[&gone, &echo.addr], true), request).await;
        assert_eq!(
            echo.calls.load(Ordering::SeqCst),
            usize::from(again),
            "{path}"
        );
        if !again {
            let text = status_of(&response).message().to_owned();
            assert!(
                text.contains(&gone) && text.contains("may have been done"),
                "{text}"
            );
        }
    }
}

/// Upstream whose leader changes once the first one has accepted the call.
struct Elected {
    script: Arc<Script>,
    news: tokio::sync::watch::Receiver<()>,
}

impl Upstream for Elected {
    fn pick(&self, _: &[Failure]) -> Target {
        self.script.pick(&[])
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        let mut news = self.news.clone();
        news.mark_unchanged();
        Box::pin(async move {
            if news.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }

    fn explain(&self, failures: Vec<Failure>) -> BoxFuture<'static, api::model::Message> {
        self.script.explain(failures)
    }
}

#[tokio::test]
async fn a_read_does_not_wait_for_a_replaced_leader() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let silent = listener.local_addr().unwrap().to_string();
    let (elect, news) = tokio::sync::watch::channel(());
    let taken = tokio::spawn(async move {
        // The connection stays open without an answer.
        let connection = listener.accept().await.unwrap();
        elect.send_replace(());
        std::future::pending::<()>().await;
        drop((connection, elect));
    });
    let echo = echo(vec![]).await;
    let script = Script::new(&[&silent, &echo.addr], true);
    let mut reads = request(full("x"));
    *reads.uri_mut() = "/clusterd.v1.Control/ListNodes".parse().unwrap();
    let response = call(Arc::new(Elected { script, news }), reads).await;
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "x"
    );
    taken.abort();
}

#[tokio::test]
async fn a_refusal_is_returned_unchanged_and_not_retried() {
    let echo = echo(vec![Status::not_found("no such thing")]).await;
    let response = call(Script::new(&[&echo.addr], true), request(full("x"))).await;
    assert_eq!(status_of(&response).message(), "no such thing");
    assert_eq!(echo.calls.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_call_marked_for_the_leader_is_not_forwarded_again() {
    let echo = echo(vec![]).await;
    let mut call_of_another = request(full("x"));
    call_of_another
        .headers_mut()
        .insert(HOP_HEADER, HeaderValue::from_static("1"));
    let response = call(Script::new(&[&echo.addr], true), call_of_another).await;
    assert!(response.headers().contains_key(RETRY_HEADER));
    assert_eq!(echo.calls.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn a_call_waits_while_there_is_no_leader() {
    let echo = echo(vec![]).await;
    let response = call(
        Script::new(&["-", "-", "-", &echo.addr], true),
        request(full("x")),
    )
    .await;
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "x"
    );
}

#[tokio::test]
async fn a_node_without_a_cluster_names_the_command_to_run() {
    let switch = Switch::new();
    let response = call(switch.clone(), request(full("x"))).await;
    assert!(status_of(&response).message().contains("clusterctl init"));
    let echo = echo(vec![]).await;
    switch.set(Some(Script::new(&[&echo.addr], false)));
    let response = call(switch, request(full("x"))).await;
    assert_eq!(
        response.into_body().collect().await.unwrap().to_bytes(),
        "x"
    );
}

/// Leader that has lost its majority and says so after a delay.
#[derive(Clone)]
struct Alone(Arc<AtomicUsize>);

impl tonic::server::NamedService for Alone {
    const NAME: &'static str = "clusterd.v1.Control";
}

impl Service<Request<Body>> for Alone {
    type Response = Response<Body>;
    type Error = std::convert::Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request<Body>) -> Self::Future {
        self.0.fetch_add(1, Ordering::SeqCst);
        Box::pin(async {
            sleep(PATIENCE * 2 / 3).await;
            Ok(retry_elsewhere("no majority answered").into_http())
        })
    }
}

impl Upstream for Alone {
    fn pick(&self, _: &[Failure]) -> Target {
        Target::Here(Routes::new(self.clone()))
    }

    fn changed(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    fn explain(&self, _: Vec<Failure>) -> BoxFuture<'static, api::model::Message> {
        Box::pin(std::future::ready("2 of 3 are gone".into()))
    }
}

#[tokio::test]
async fn a_leader_without_a_majority_is_tried_once() {
    let calls = Arc::new(AtomicUsize::new(0));
    let response = call(Arc::new(Alone(calls.clone())), request(full("x"))).await;
    assert_eq!(status_of(&response).message(), "2 of 3 are gone");
    assert_eq!(calls.load(Ordering::SeqCst), 1);
}
