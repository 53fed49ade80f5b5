//! New tables, the drain, records and counters.

use crate::support::*;
use proxy::{Failure, Limits};
use std::{
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{io::BufReader, net::TcpStream};

const GET: &str = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";

#[tokio::test]
async fn a_record_has_only_a_digest_of_the_query() {
    let server = Server::start([route("http://a.test", &[&echo("web").await])]);
    let mut digests = Vec::new();
    for (number, path) in (1..).zip(["/x?secret=1", "/y?secret=1", "/x?secret=2", "/x"]) {
        server.get(path, "").await;
        let record = server.record(number).await;
        assert!(!format!("{record:?}").contains("secret"));
        digests.push(record.query_digest);
    }
    assert_eq!(digests[0], digests[1]);
    assert_ne!(digests[0], digests[2]);
    assert_eq!(digests[3], 0);
}

#[tokio::test]
async fn pools_records_and_counters_outlast_a_table() {
    let routes = [route("http://a.test/x", &[&echo("web").await])];
    let server = Server::start(routes.clone());
    for _ in 0..3 {
        assert_has(
            &server.get("/x?token=secret", "").await,
            &["\nconnection 1\n"],
        );
        server.set(routes.clone());
    }
    server.get("/y", "").await;
    assert_eq!(server.record(4).await.failure, Some(Failure::NoRoute));
    let record = server.record(3).await;
    let texts = [
        record.method,
        record.host,
        record.path,
        record.route,
        record.backend,
    ];
    assert_eq!(texts, ["GET", "a.test", "/x", "http://a.test/x", "web"]);
    let metrics = server.proxy.metrics();
    assert_eq!(
        (metrics.accepted_connections, metrics.unrouted_requests),
        (4, 1)
    );
    let route = &metrics.routes[0];
    assert_eq!(route.responses, [0, 3, 0, 0, 0]);
    assert_eq!(route.durations.iter().sum::<u64>(), 3);
    assert_eq!(route.response_bytes, 3 * record.response_bytes);
}

#[tokio::test]
async fn a_removed_back_end_finishes_its_request_and_loses_its_connection() {
    let (backend, listener) = manual("old").await;
    let server = Server::start([route("http://a.test", &[&backend])]);
    let mut client = server.open(GET).await;
    let (mut upstream, _) = accept(&listener).await;
    server.set([]);
    write(&mut upstream, OK).await;
    read_until(&mut client, "\r\n\r\nok").await;
    assert_eq!(read_rest(&mut upstream).await, "");
}

#[tokio::test]
async fn a_drain_finishes_requests_and_closes_connections() {
    let (backend, listener) = manual("web").await;
    let limits = Limits {
        drain_idle: SHORT,
        ..Limits::default()
    };
    let server = Server::with(limits, &table([route("http://a.test", &[&backend])]));
    let mut idle = server.open(&GET.replace("a.test", "b.test")).await;
    read_until(&mut idle, "path\n").await;
    let mut http1 = server.open(GET).await;
    let get = http::Request::get("http://a.test/").body(()).unwrap();
    let mut sender = server.http2().await;
    let (http2, _) = sender.send_request(get, true).unwrap();
    let upstreams = [accept(&listener).await, accept(&listener).await];
    let drained = server.stop();
    assert_eq!(read_rest(&mut idle).await, "");
    assert!(!drained.is_finished());
    for (mut upstream, _) in upstreams {
        write(&mut upstream, OK).await;
    }
    assert_has(
        &read_rest(&mut http1).await,
        &["connection: close\r\n", "\r\n\r\nok"],
    );
    assert_eq!(finish(http2).await, (200, "ok".into()));
    soon(drained).await.unwrap();
}

#[tokio::test]
async fn a_drain_is_bounded() {
    let (backend, listener) = manual("web").await;
    let limits = Limits {
        drain: SHORT,
        ..Limits::default()
    };
    let server = Server::with(limits, &table([route("http://a.test", &[&backend])]));
    let mut client = server.open(GET).await;
    let (mut upstream, _) = accept(&listener).await;
    soon(server.stop()).await.unwrap();
    assert_eq!(read_rest(&mut client).await, "");
    assert_eq!(read_rest(&mut upstream).await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_fails_while_back_ends_and_the_proxy_are_replaced() {
    let sockets = [0, 1].map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
    let limits = Limits {
        drain_idle: Duration::from_secs(10),
        ..Limits::default()
    };
    let mut routes = [route("http://a.test", &[&echo("web").await])];
    let start = |routes: &[_]| {
        let inherited = sockets.each_ref().map(|socket| socket.try_clone().unwrap());
        Server::on(inherited, limits.clone(), &table(routes))
    };
    let mut server = start(&routes);
    let (address, is_over) = (server.http, Arc::new(AtomicBool::new(false)));
    let clients = [(); 8].map(|()| {
        let is_over = is_over.clone();
        tokio::spawn(async move {
            let post = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 4\r\n\r\n#end";
            while !is_over.load(Relaxed) {
                let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
                let mut response = String::new();
                while !response.contains("connection: close") && !is_over.load(Relaxed) {
                    write(&mut stream, post).await;
                    response = read_until(&mut stream, "#end").await;
                    assert_status(&response, 200);
                }
            }
        })
    });
    for _ in 0..5 {
        server.record(50).await;
        server.set([route("http://a.test", &[])]);
        until(|| server.proxy.metrics().routes[0].waiting > 0).await;
        routes[0].backends = vec![echo("web").await];
        server.set(routes.clone());
        let old = std::mem::replace(&mut server, start(&routes));
        soon(old.stop()).await.unwrap();
    }
    is_over.store(true, Relaxed);
    for client in clients {
        soon(client).await.unwrap();
    }
}
