//! Ambiguous requests, slow clients and the limits.

use crate::support::*;
use http::Request;
use proxy::{Failure, Limits};
use tokio::io::AsyncWriteExt;

const GET: &str = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";

fn get() -> Request<()> {
    Request::get("http://a.test/").body(()).unwrap()
}

#[tokio::test]
async fn ambiguous_and_oversized_heads_are_refused() {
    let server = Server::start([route("http://a.test", &[&echo("web").await])]);
    let (length, chunked) = ("Content-Length: 5\r\n", "Transfer-Encoding: chunked\r\n");
    for (headers, status) in [
        (format!("{length}{chunked}"), 400),
        (format!("{chunked}{length}"), 400),
        (format!("{length}Content-Length: 6\r\n"), 400),
        (format!("{chunked}{chunked}"), 400),
        ("Transfer-Encoding: gzip, chunked\r\n".into(), 400),
        ("Transfer-Encoding : chunked\r\n".into(), 400),
        ("Content-Length: +5\r\n".into(), 400),
        ("Host: b.test\r\n".into(), 400),
        ("A: b\r\n c\r\n".into(), 400),
        (format!("A: {}\r\n", "x".repeat(33_000)), 431),
        ("A: b\r\n".repeat(100), 431),
        (format!("{chunked}A: {}\r\n", "x".repeat(32_000)), 200),
    ] {
        let text = request("POST", "a.test", "/", &headers) + "0\r\n\r\n";
        assert_status(&server.send(&text).await, status);
    }
    let ambiguous = format!("POST / HTTP/1.1\r\nHost: a.test\r\n{chunked}{length}\r\n0\r\n\r\n");
    let responses = server.send(&format!("{GET}{ambiguous}{GET}")).await;
    let statuses: Vec<_> = responses
        .split("HTTP/1.1 ")
        .skip(1)
        .map(|r| &r[..3])
        .collect();
    assert_eq!(statuses, ["200", "400"]);
    assert_status(
        &server
            .send(&request("CONNECT", "a.test", "a.test:80", ""))
            .await,
        501,
    );
    let broken = request("POST", "a.test", "/", chunked) + "x\r\n";
    assert_status(&server.send(&broken).await, 400);
}

#[tokio::test]
async fn a_reset_upload_never_looks_complete() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let mut client = server.http2().await;
    for reason in [h2::Reason::NO_ERROR, h2::Reason::CANCEL] {
        let (_response, mut body) = client.send_request(get(), false).unwrap();
        body.send_data("part".into(), false).unwrap();
        let (mut upstream, _) = accept(&listener).await;
        read_until(&mut upstream, "part\r\n").await;
        body.send_reset(reason);
        assert_eq!(read_rest(&mut upstream).await, "");
    }
}

#[tokio::test]
async fn connections_without_a_request_are_closed() {
    let table = table([route("http://a.test", &[&echo("web").await])]);
    let server = Server::with(
        Limits {
            first_request: SHORT,
            ..Limits::default()
        },
        &table,
    );
    let mut handshake = tokio::net::TcpStream::connect(server.https).await.unwrap();
    write(&mut handshake, "\x16\x03\x01").await;
    let (silent, partial) = (server.open("").await, server.open("GET / HT").await);
    for mut stream in [handshake, silent, partial, server.open("PRI * ").await] {
        assert!(!read_rest(&mut stream).await.contains("HTTP"));
    }
    let server = Server::with(
        Limits {
            next_request: SHORT,
            ..Limits::default()
        },
        &table,
    );
    assert_status(&server.send(GET).await, 200);
    assert_status(&server.send(&format!("{GET}GET / HT")).await, 200);
    let mut client = server.http2().await;
    assert_eq!(
        finish(client.send_request(get(), true).unwrap().0).await.0,
        200
    );
    until(|| server.proxy.metrics().open_connections == 0).await;
}

#[tokio::test]
async fn a_slow_response_is_no_fault_of_the_client() {
    let (backend, listener) = manual("web").await;
    let limits = Limits {
        next_request: SHORT,
        stall: SHORT,
        ..Limits::default()
    };
    let server = Server::with(limits, &table([route("http://a.test", &[&backend])]));
    let mut client = server.open(GET).await;
    let (mut upstream, _) = accept(&listener).await;
    for piece in ["HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\no", "k"] {
        tokio::time::sleep(2 * SHORT).await;
        write(&mut upstream, piece).await;
    }
    read_until(&mut client, "\r\n\r\nok").await;
}

#[tokio::test]
async fn a_body_that_trickles_is_refused() {
    let limits = Limits {
        stall: SHORT,
        ..Limits::default()
    };
    let server = Server::with(
        limits,
        &table([route("http://a.test", &[&echo("web").await])]),
    );
    let head = request("POST", "a.test", "/", "Content-Length: 1000\r\n");
    let (mut reader, mut writer) = server.open(&head).await.into_split();
    tokio::spawn(async move {
        while writer.write_all(b"x").await.is_ok() {
            tokio::time::sleep(SHORT / 3).await;
        }
    });
    assert_status(&read_rest(&mut reader).await, 408);
}

#[tokio::test]
async fn a_client_that_does_not_read_loses_its_response() {
    let (backend, listener) = manual("web").await;
    let limits = Limits {
        stall: SHORT,
        ..Limits::default()
    };
    let server = Server::with(limits, &table([route("http://a.test", &[&backend])]));
    let _http1 = server.open(GET).await;
    let mut http2 = server.http2().await;
    let _stream = http2.send_request(get(), true).unwrap();
    for number in [1, 2] {
        let (mut upstream, _) = accept(&listener).await;
        write(&mut upstream, "HTTP/1.1 200 OK\r\n\r\n").await;
        soon(async { while upstream.write_all(&[0; 65536]).await.is_ok() {} }).await;
        assert_eq!(
            server.record(number).await.failure,
            Some(Failure::Cancelled)
        );
    }
}

#[tokio::test]
async fn connections_are_limited() {
    let table = table([route("http://a.test", &[&echo("web").await])]);
    let server = Server::with(
        Limits {
            connections_per_address: 1,
            ..Limits::default()
        },
        &table,
    );
    let first = server.open("").await;
    assert_eq!(server.get("/", "").await, "");
    drop(first);
    until(|| server.proxy.metrics().open_connections == 0).await;
    assert_status(&server.get("/", "").await, 200);

    let server = Server::with(
        Limits {
            connections: 1,
            ..Limits::default()
        },
        &table,
    );
    let mut first = server.open("").await;
    let mut second = server.open(&request("GET", "a.test", "/", "")).await;
    write(&mut first, GET).await;
    read_until(&mut first, "web GET").await;
    assert_eq!(server.proxy.metrics().accepted_connections, 1);
    drop(first);
    assert_status(&read_rest(&mut second).await, 200);
}

#[tokio::test]
async fn requests_and_streams_are_limited() {
    for limits in [
        Limits {
            requests: 1,
            ..Limits::default()
        },
        Limits {
            requests_per_address: 1,
            ..Limits::default()
        },
    ] {
        let server = Server::with(limits, &table([route("http://a.test", &[])]));
        let mut client = server.http2().await;
        let _waiting = client.send_request(get(), true).unwrap();
        until(|| server.proxy.metrics().requests_in_progress == 1).await;
        let (status, text) = finish(client.send_request(get(), true).unwrap().0).await;
        assert!(status == 503 && text.contains("too many requests"));
        assert_eq!(client.current_max_send_streams(), 100);
    }
}

#[tokio::test]
async fn a_connection_that_cancels_too_many_requests_is_closed() {
    let limits = Limits {
        cancellations: 5,
        ..Limits::default()
    };
    let server = Server::with(limits, &table([route("http://a.test", &[])]));
    let mut client = server.http2().await;
    let streams: Vec<_> = (0..6)
        .map(|_| client.send_request(get(), true).unwrap())
        .collect();
    until(|| server.proxy.metrics().requests_in_progress == 6).await;
    drop(streams);
    until(|| server.proxy.metrics().requests_in_progress == 0).await;
    let _next = client.send_request(get(), true);
    until(|| server.proxy.metrics().open_connections == 0).await;
    assert_eq!(server.proxy.metrics().refused_connections, 1);
}
