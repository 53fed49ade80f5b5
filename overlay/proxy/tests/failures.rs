//! Back ends that refuse, close or are missing.

use crate::support::*;
use proxy::{Failure, Limits, Symptom};

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";

fn with_body(method: &str, body: &str) -> String {
    let length = format!("Content-Length: {}\r\n", body.len());
    request(method, "a.test", "/", &length) + body
}

#[tokio::test]
async fn a_refused_connection_is_tried_at_another_back_end() {
    let (down, _port) = refusing("down");
    let server = Server::start([route("http://a.test", &[&down, &echo("up").await])]);
    for _ in 0..10 {
        assert_has(
            &server.send(&with_body("POST", "text")).await,
            &["up POST", "\ntext"],
        );
    }
    let metrics = server.proxy.metrics().routes.remove(0);
    assert!((1..5).contains(&metrics.backend_errors), "{metrics:?}");
    assert_has(
        &metrics.last_error.unwrap().message,
        &["back end down at ", "refused"],
    );
}

#[tokio::test]
async fn a_request_that_arrived_is_repeated_only_if_idempotent_and_kept() {
    let large = format!("{}end", "x".repeat(66_000));
    for (method, body, expected) in [
        ("PUT", "the end", "\nthe end"),
        ("POST", "the end", "HTTP/1.1 502 "),
        ("PUT", &large, "HTTP/1.1 502 "),
    ] {
        let (crashing, listener) = manual("crashing").await;
        let server = Server::start([route("http://a.test", &[&crashing, &echo("up").await])]);
        let mut client = server.open(&with_body(method, body)).await;
        let (mut upstream, _) = accept(&listener).await;
        read_until(&mut upstream, "end").await;
        drop(upstream);
        assert_has(&read_rest(&mut client).await, &[expected]);
    }
}

#[tokio::test]
async fn a_retry_continues_a_body_in_progress() {
    let (crashing, listener) = manual("crashing").await;
    let server = Server::start([route("http://a.test", &[&crashing, &echo("up").await])]);
    let head = request("PUT", "a.test", "/", "Transfer-Encoding: chunked\r\n");
    let mut client = server.open(&format!("{head}1\r\na\r\n1\r\nb\r\n")).await;
    let (mut upstream, _) = accept(&listener).await;
    read_until(&mut upstream, "b\r\n").await;
    drop(upstream);
    until(|| server.proxy.metrics().routes[0].backend_errors == 1).await;
    write(&mut client, "1\r\nc\r\n0\r\n\r\n").await;
    assert!(read_rest(&mut client).await.ends_with("\nabc"));
}

#[tokio::test]
async fn a_request_that_crashes_its_back_ends_is_sent_three_times() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let mut client = server.open(&request("GET", "a.test", "/", "")).await;
    for _ in 0..3 {
        accept(&listener).await;
    }
    assert_status(&read_rest(&mut client).await, 502);
}

#[tokio::test]
async fn a_pooled_connection_that_was_closed_fails_no_request() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    for method in ["POST", "POST", "GET", "POST"] {
        let mut client = server.open(&with_body(method, "text")).await;
        let (mut upstream, _) = accept(&listener).await;
        read_until(&mut upstream, "text").await;
        write(&mut upstream, OK).await;
        assert_status(&read_rest(&mut client).await, 200);
    }
    assert_eq!(server.proxy.metrics().routes[0].backend_errors, 0);
}

#[tokio::test]
async fn a_pooled_connection_that_closes_on_a_get_is_replaced() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let mut client = server
        .open(&"GET / HTTP/1.1\r\nHost: a.test\r\n\r\n".repeat(2))
        .await;
    let (mut upstream, _) = accept(&listener).await;
    write(&mut upstream, OK).await;
    read_until(&mut upstream, "\r\n\r\n").await;
    drop(upstream);
    write(&mut accept(&listener).await.0, OK).await;
    for _ in 0..2 {
        assert_status(&read_until(&mut client, "\r\n\r\n").await, 200);
    }
}

#[tokio::test]
async fn a_chunked_response_loses_its_contradicting_length() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let mut client = server.open(&request("GET", "a.test", "/", "")).await;
    let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nContent-Length: 1\r\n\r\n";
    let (mut upstream, _) = accept(&listener).await;
    write(&mut upstream, &format!("{head}5\r\nwhole\r\n0\r\n\r\n")).await;
    let response = read_rest(&mut client).await.to_lowercase();
    assert_has(&response, &[" 200 ", "whole"]);
    assert!(!response.contains("content-length: 1"), "{response}");
}

#[tokio::test]
async fn an_invalid_or_cut_response_never_looks_complete() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n";
    for response in [
        "nonsense\r\n\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n",
    ] {
        let mut client = server.open(&request("GET", "a.test", "/", "")).await;
        write(&mut accept(&listener).await.0, response).await;
        assert_has(
            &read_rest(&mut client).await,
            &[" 502 ", "invalid response"],
        );
    }
    let mut client = server.open(&request("GET", "a.test", "/", "")).await;
    let (mut upstream, _) = accept(&listener).await;
    write(&mut upstream, &format!("{chunked}\r\n4\r\npart\r\n")).await;
    read_until(&mut client, "part\r\n").await;
    drop(upstream);
    assert_eq!(read_rest(&mut client).await, "");
    assert_eq!(server.record(3).await.failure, Some(Failure::BackendClosed));
}

#[tokio::test]
async fn a_bounded_number_of_requests_wait_for_a_back_end() {
    let limits = Limits {
        waiting_per_route: 1,
        requests: 4,
        ..Limits::default()
    };
    let server = Server::with(limits, &table([route("http://a.test", &[])]));
    let waiting = || server.proxy.metrics().routes[0].waiting;
    let post = with_body("POST", "text");
    let (mut staying, leaving) = (server.open(&post).await, server.open(&post).await);
    until(|| waiting() == 2).await;
    assert_has(&server.get("/", "").await, &[" 503 ", "retry-after: 1"]);
    drop(leaving);
    server.set([route("http://a.test", &[&echo("new").await])]);
    assert_has(&read_rest(&mut staying).await, &["new POST", "\ntext"]);
    until(|| waiting() == 0).await;
}

#[tokio::test]
async fn the_wait_is_bounded_and_follows_the_table() {
    let (down, port) = refusing("down");
    let mut routes = [
        route("http://a.test/none", &[]),
        route("http://a.test/down", &[&down]),
    ];
    routes
        .iter_mut()
        .for_each(|route| route.timeouts.wait_ms = Some(50));
    let server = Server::start(routes);
    assert_status(&server.get("/none", "").await, 503);
    assert_status(&server.get("/down", "").await, 502);

    let waits = || server.proxy.metrics().routes[0].waiting == 1;
    let get = request("GET", "a.test", "/", "");
    server.set([route("http://a.test", &[&down])]);
    let mut client = server.open(&get).await;
    until(waits).await;
    serve_echo("recovered", port.listen(8).unwrap());
    assert_has(&read_rest(&mut client).await, &["recovered GET"]);

    server.set([route("http://a.test", &[])]);
    let mut client = server.open(&get).await;
    until(waits).await;
    let mut closed = route("http://a.test", &[&down]);
    closed.allowed = vec!["192.0.2.0/24".parse().unwrap()];
    server.set([closed]);
    assert_status(&read_rest(&mut client).await, 403);
}

#[tokio::test]
async fn a_client_that_leaves_frees_its_back_end() {
    let (backend, listener) = manual("web").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let client = server.open(&request("GET", "a.test", "/", "")).await;
    let (mut upstream, _) = accept(&listener).await;
    drop(client);
    assert_eq!(read_rest(&mut upstream).await, "");
    assert_eq!(server.record(1).await.status, 499);
}

/// Returns a proxy whose routes count as failing however briefly they fail.
fn impatient(routes: impl Into<Vec<proxy::Route>>) -> Server {
    let limits = Limits {
        failing: std::time::Duration::ZERO,
        ..Limits::default()
    };
    Server::with(limits, &table(routes))
}

/// Sends a request, and waits until the proxy has counted it.
async fn get_counted(server: &Server, path: &str, status: u16) {
    let counted = server.proxy.records(0).len() as u64;
    assert_status(&server.get(path, "").await, status);
    server.record(counted + 1).await;
}

#[tokio::test]
async fn a_route_fails_until_its_port_opens_or_it_changes() {
    let (down, port) = refusing("down");
    let mut routes = ["a", "b"].map(|path| route(&format!("http://a.test/{path}"), &[&down]));
    for route in &mut routes {
        route.timeouts.wait_ms = Some(0);
    }
    let server = impatient(routes.clone());
    for path in ["/a", "/b"] {
        get_counted(&server, path, 502).await;
    }
    routes[1].backends[0].id = "next".into();
    server.set(routes);
    let failing = [("http://a.test/a".to_owned(), Symptom::NoConnection)];
    assert_eq!(server.proxy.failing_routes().await, failing);
    let _listener = port.listen(8).unwrap();
    assert_eq!(server.proxy.failing_routes().await, []);
}

#[tokio::test]
async fn a_route_fails_until_a_response_is_no_server_error() {
    let (backend, listener) = manual("web").await;
    let server = impatient([route("http://a.test", &[&backend])]);
    let answer = async |status: &str| {
        let (mut upstream, _) = accept(&listener).await;
        write(
            &mut upstream,
            &OK.replace("200 OK", &format!("{status}\r\nConnection: close")),
        )
        .await;
    };
    for (sent, status, symptom) in [
        ("500 Error", 500, None),
        ("500 Error", 500, None),
        ("nonsense", 502, Some(Symptom::NoResponse)),
        ("503 Error", 503, Some(Symptom::ServerError)),
        ("404 Missing", 404, None),
    ] {
        tokio::join!(get_counted(&server, "/", status), answer(sent));
        let failing = server.proxy.failing_routes().await;
        assert_eq!(failing.first().map(|route| route.1), symptom, "{sent}");
    }
}
