//! Streams, HTTP/2, WebSocket and gRPC.

use crate::support::*;
use http::{HeaderMap, Request, Response};
use proxy::{Failure, Limits};
use tokio::io::AsyncWriteExt;

const UPGRADE: &str =
    "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
const SWITCH: &str = "HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";

#[tokio::test]
async fn http2_over_tls_reaches_a_back_end_of_http1() {
    let mut table = table([route("https://a.test", &[&echo("web").await])]);
    table.certificates = vec![certificate(&["a.test"])];
    let server = Server::with(Limits::default(), &table);
    let config = trusting(&table.certificates[0], "h2");
    let mut client = http2(server.tls(&config, "a.test").await.unwrap()).await;
    // A GET with a body of unknown length, larger than all windows.
    let get = Request::get("https://a.test/x")
        .header("cookie", "a=1")
        .header("cookie", "b=2");
    let (response, mut body) = client.send_request(get.body(()).unwrap(), false).unwrap();
    let text = "0123456789".repeat(100_000);
    body.send_data(text.clone().into(), true).unwrap();
    let (status, echoed) = finish(response).await;
    assert!(status == 200 && echoed.ends_with(&text));
    assert_has(
        &echoed[..500],
        &["web GET /x\n", "> host: a.test\n", "> cookie: a=1; b=2\n"],
    );
    for (url, status) in [("https://a.test/", 200), ("https://b.test/", 421)] {
        let head = Request::head(url).body(()).unwrap();
        let (response, _) = client.send_request(head, true).unwrap();
        assert_eq!(finish(response).await, (status, String::new()));
    }
}

#[tokio::test]
async fn bodies_are_streamed_in_both_directions_with_their_trailers() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let chunked = "Transfer-Encoding: chunked\r\nTrailer: sum\r\n";
    let headers = format!("{chunked}TE: trailers\r\nExpect: 100-continue\r\n");
    let mut client = server.open(&request("POST", "a.test", "/", &headers)).await;
    assert_status(&read_until(&mut client, "\r\n\r\n").await, 100);
    let (mut upstream, _) = accept(&listener).await;
    let events = "Content-Type: text/event-stream\r\nConnection: private\r\nPrivate: 1\r\n";
    write(
        &mut upstream,
        &format!("HTTP/1.1 200 OK\r\n{chunked}{events}\r\n"),
    )
    .await;
    let head = read_until(&mut client, "\r\n\r\n").await;
    assert!(head.contains("text/event-stream") && !head.contains("private"));
    for piece in ["3\r\none\r\n", "3\r\ntwo\r\n", "0\r\nsum: 6\r\n\r\n"] {
        write(&mut client, piece).await;
        let arrived = piece.replace("sum", "Sum");
        assert_eq!(read_until(&mut upstream, &arrived).await, arrived);
        write(&mut upstream, piece).await;
        assert_eq!(read_until(&mut client, piece).await, piece);
    }
    let record = server.record(1).await;
    assert_eq!(
        (record.request_bytes, record.response_bytes, record.failure),
        (6, 6, None)
    );
}

#[tokio::test]
async fn all_kinds_of_responses_leave_both_connections_usable() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let mut client = server.open("GET / HTTP/1.1\r\nHost: a.test\r\n\r\n").await;
    let (mut upstream, _) = accept(&listener).await;
    for (response, end, next) in [
        ("204 No Content\r\n\r\n", "GMT\r\n\r\n", "HEAD"),
        ("200 OK\r\nContent-Length: 9\r\n\r\n", "GMT\r\n\r\n", "GET"),
        (
            "103 Early\r\n\r\nHTTP/1.1 304 Same\r\n\r\n",
            "GMT\r\n\r\n",
            "GET",
        ),
        ("200 OK\r\nContent-Length: 2\r\n\r\nok", "\r\n\r\nok", "GET"),
        (
            "200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
            "a\r\n0\r\n\r\n",
            "GET",
        ),
    ] {
        write(&mut upstream, &format!("HTTP/1.1 {response}")).await;
        read_until(&mut client, end).await;
        write(
            &mut client,
            &format!("{next} / HTTP/1.1\r\nHost: a.test\r\n\r\n"),
        )
        .await;
        assert!(
            read_until(&mut upstream, "\r\n\r\n")
                .await
                .starts_with(next)
        );
    }
    write(&mut upstream, "HTTP/1.0 200 OK\r\n\r\nuntil close").await;
    drop(upstream);
    assert_status(
        &read_until(&mut client, "until close\r\n0\r\n\r\n").await,
        200,
    );
    assert!(server.proxy.records(0).iter().all(|r| r.failure.is_none()));
}

#[tokio::test]
async fn a_websocket_carries_early_bytes_and_half_closes() {
    let (backend, listener) = manual("web").await;
    let mut table = table([route("https://a.test", &[&backend])]);
    table.certificates = vec![certificate(&["a.test"])];
    let server = Server::with(Limits::default(), &table);
    let config = trusting(&table.certificates[0], "http/1.1");
    let mut client = server.tls(&config, "a.test").await.unwrap();
    write(&mut client, &format!("{UPGRADE}early")).await;
    let (mut upstream, head) = accept(&listener).await;
    assert_has(
        &head,
        &["Connection: upgrade\r\n", "Upgrade: websocket\r\n"],
    );
    write(&mut upstream, &format!("{SWITCH}hello")).await;
    assert_has(
        &read_until(&mut client, "\r\n\r\nhello").await,
        &[" 101 ", "Upgrade: websocket"],
    );
    write(&mut client, " late").await;
    client.shutdown().await.unwrap();
    assert_eq!(read_rest(&mut upstream).await, "early late");
    write(&mut upstream, "bye").await;
    drop(upstream);
    assert_eq!(read_rest(&mut client).await, "bye");
    let record = server.record(1).await;
    assert_eq!(
        (record.status, record.request_bytes, record.response_bytes),
        (101, 10, 8)
    );
}

#[tokio::test]
async fn a_silent_websocket_ends() {
    let (backend, listener) = manual("web").await;
    let mut route = route("http://a.test", &[&backend]);
    route.timeouts.silence_ms = Some(100);
    let server = Server::start([route]);
    let mut client = server.open(UPGRADE).await;
    let (mut upstream, _) = accept(&listener).await;
    write(&mut upstream, SWITCH).await;
    assert_status(&read_rest(&mut client).await, 101);
    assert_eq!(server.record(1).await.failure, Some(Failure::Timeout));
}

#[tokio::test]
async fn no_upgrade_leads_past_the_routes() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let mut client = server.open(&UPGRADE.replace("websocket", "h2c")).await;
    let (mut upstream, head) = accept(&listener).await;
    assert!(!head.contains("upgrade"), "{head}");
    write(&mut upstream, SWITCH).await;
    assert_status(&read_until(&mut client, "\r\n\r\n").await, 502);
}

#[tokio::test]
async fn a_response_to_a_declined_upgrade_is_complete() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    // With small buffers, the end of the response waits in the proxy.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    let listening = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&listening)
        .set_send_buffer_size(4096)
        .unwrap();
    let address = listening.local_addr().unwrap();
    let listeners = vec![proxy::Listener {
        socket: listening,
        scheme: proxy::Scheme::Http,
    }];
    let proxy = server.proxy.clone();
    tokio::spawn(async move { proxy.serve(listeners, std::future::pending()).await });
    let mut client = socket.connect(address).await.unwrap();
    write(
        &mut client,
        &request("GET", "a.test", "/", "Upgrade: h2c\r\n"),
    )
    .await;
    let (mut upstream, _) = accept(&listener).await;
    let body = "x".repeat(40_000);
    write(
        &mut upstream,
        &format!("HTTP/1.1 200 OK\r\nContent-Length: 40000\r\n\r\n{body}"),
    )
    .await;
    server.record(1).await;
    assert!(read_rest(&mut client).await.ends_with(&body));
}

fn call() -> Request<()> {
    let request = Request::post("http://a.test/shop.Cart/Add").header("te", "trailers");
    request
        .header("content-type", "application/grpc")
        .body(())
        .unwrap()
}

#[tokio::test]
async fn grpc_streams_share_a_connection_and_end_with_trailers() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    // Accepts one connection, refuses its first call, and returns the messages of the others.
    tokio::spawn(async move {
        let (stream, _) = listener.accept().await.unwrap();
        let mut connection = h2::server::handshake(stream).await.unwrap();
        let (_, mut first) = connection.accept().await.unwrap().unwrap();
        first.send_reset(h2::Reason::REFUSED_STREAM);
        while let Some(Ok((request, mut respond))) = connection.accept().await {
            tokio::spawn(async move {
                assert_eq!(request.uri(), "http://a.test/shop.Cart/Add");
                assert_eq!(request.headers()["te"], "trailers");
                let mut reply = respond.send_response(Response::new(()), false).unwrap();
                let mut messages = request.into_body();
                while let Some(message) = messages.data().await {
                    reply.send_data(message.unwrap(), false).unwrap();
                }
                let status = ("grpc-status".parse().unwrap(), 0.into());
                reply.send_trailers(HeaderMap::from_iter([status])).unwrap();
            });
        }
    });
    let mut client = server.http2().await;
    let mut calls = Vec::new();
    for _ in 0..3 {
        let (response, mut messages) = client.send_request(call(), false).unwrap();
        messages.send_data("first".into(), false).unwrap();
        calls.push((soon(response).await.unwrap().into_body(), messages));
    }
    for (mut replies, mut messages) in calls {
        assert_eq!(soon(replies.data()).await.unwrap().unwrap(), "first");
        messages.send_data("last".into(), true).unwrap();
        assert_eq!(soon(replies.data()).await.unwrap().unwrap(), "last");
        let trailers = soon(replies.trailers()).await.unwrap().unwrap();
        assert_eq!(trailers["grpc-status"], "0");
    }
    assert_eq!(server.record(3).await.failure, None);
}

#[tokio::test]
async fn a_grpc_call_that_arrived_is_not_repeated() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let (response, _) = server.http2().await.send_request(call(), true).unwrap();
    let (stream, _) = soon(listener.accept()).await.unwrap();
    let mut connection = h2::server::handshake(stream).await.unwrap();
    let received = soon(connection.accept()).await;
    drop((connection, received));
    assert_eq!(finish(response).await.0, 502);
}

#[tokio::test]
async fn quotes_in_a_query_are_escaped_and_those_of_a_body_are_not() {
    let server = Server::start([route("http://a.test", &[&echo("web").await])]);
    let head = request("POST", "a.test", r#"/?q="a"&n>5"#, "Content-Length: 3\r\n");
    assert_has(
        &server.send(&format!("{head}?<>")).await,
        &["web POST /?q=%22a%22&n%3E5\n", "?<>"],
    );
}
