//! Host names, paths, certificates and the client's address.

use crate::support::*;
use proxy::{Challenge, Limits, Secret, Table};
use rustls::HandshakeKind;

#[tokio::test]
async fn requests_reach_the_route_of_their_host_and_path() {
    let (web, api, any) = (echo("web").await, echo("api").await, echo("any").await);
    let mut stripping = route("http://a.test/api", &[&api]);
    stripping.strip_path = true;
    let server = Server::start([
        route("http://a.test", &[&web]),
        route("http://*.test", &[&any]),
        stripping,
    ]);
    for (host, path, expected) in [
        ("A.Test.:80", "/apix?a=%2e/../", "web GET /apix?a=%2e/../\n"),
        ("a.test", "/api", "api GET /\n"),
        ("a.test", "/api/x?q", "api GET /x?q\n"),
        ("a.test", "/api/x", "> x-forwarded-prefix: /api\n"),
        ("a.test", "//x/../%61pi//a%2Fb", "api GET /a%2Fb\n"),
        ("a.test", "/api/%2e%2e/x", "web GET /x\n"),
        ("a.test", "http://a.test?q", "web GET /?q\n"),
        ("b.test", "/api", "any GET /api\n"),
        ("b.a.test", "/", "404 Not Found"),
    ] {
        assert_has(
            &server.send(&request("GET", host, path, "")).await,
            &[expected],
        );
    }
    let old = server.send("GET / HTTP/1.0\r\nHost: a.test\r\n\r\n").await;
    assert_has(&old, &["HTTP/1.0 200", "web GET /\n"]);
}

#[tokio::test]
async fn http_is_redirected_except_for_challenges() {
    let mut table = table([route("https://a.test", &[])]);
    table.challenges = vec![Challenge {
        host: "a.test".into(),
        token: "t-1".into(),
        key_authorization: "t-1.key".into(),
    }];
    let server = Server::with(Limits::default(), &table);
    let redirect = server.send(&request("POST", "a.test:80", "/x?q", "")).await;
    assert_has(&redirect, &[" 308 ", "location: https://a.test/x?q\r\n"]);
    let path = "/.well-known/acme-challenge/t-1";
    assert_has(&server.get(path, "").await, &[" 200 ", "\r\n\r\nt-1.key"]);
    assert_status(&server.send(&request("GET", "b.test", path, "")).await, 404);
    table.https_port = Some(8443);
    table.challenges.clear();
    assert_eq!(server.proxy.replace(&table), []);
    assert_has(
        &server.get(path, "").await,
        &["location: https://a.test:8443/."],
    );
}

#[tokio::test]
async fn a_connection_serves_all_hosts_with_a_route() {
    let web = echo("web").await;
    let (own, wildcard) = (certificate(&["a.test"]), certificate(&["*.w.test"]));
    let mut table = table(["https://a.test", "https://*.w.test"].map(|url| route(url, &[&web])));
    table.certificates = vec![own.clone(), wildcard.clone()];
    let server = Server::with(Limits::default(), &table);
    for (certificate, name, host, expected) in [
        (
            &own,
            "a.test",
            "A.test.:443",
            "> x-forwarded-proto: https\n",
        ),
        (&wildcard, "x.w.test", "y.w.test", "> host: y.w.test\n"),
        (&wildcard, "x.w.test", "a.test", "> host: a.test\n"),
        (&wildcard, "x.w.test", "b.test", "HTTP/1.1 421 "),
    ] {
        let config = trusting(certificate, "http/1.1");
        let mut stream = server.tls(&config, name).await.unwrap();
        write(&mut stream, &request("GET", host, "/", "")).await;
        assert_has(&read_rest(&mut stream).await, &[expected]);
    }
    // Without a name, the client gets a certificate that it doesn't trust.
    for (name, reason) in [
        ("unknown.test", "received fatal alert"),
        ("127.0.0.1", "invalid peer certificate"),
    ] {
        let error = server.tls(&trusting(&own, "h2"), name).await.unwrap_err();
        assert_has(&error.to_string(), &[reason]);
    }
    until(|| server.proxy.metrics().failed_handshakes == 2).await;
}

#[tokio::test]
async fn a_renewal_keeps_connections_and_sessions() {
    let (old, new) = (certificate(&["a.test"]), certificate(&["a.test"]));
    let mut table = table([route("https://a.test", &[&echo("web").await])]);
    table.certificates = vec![old.clone()];
    let server = Server::with(Limits::default(), &table);
    let config = trusting(&old, "http/1.1");
    let mut stream = server.tls(&config, "a.test").await.unwrap();
    table.certificates = vec![new.clone()];
    assert_eq!(server.proxy.replace(&table), []);
    write(&mut stream, &request("GET", "a.test", "/", "")).await;
    assert_status(&read_rest(&mut stream).await, 200);
    let resumed = server.tls(&config, "a.test").await.unwrap();
    assert_eq!(
        resumed.get_ref().1.handshake_kind(),
        Some(HandshakeKind::Resumed)
    );
    server.tls(&trusting(&new, "h2"), "a.test").await.unwrap();
}

#[tokio::test]
async fn only_a_trusted_proxy_names_the_client() {
    let web = echo("web").await;
    let mut table = table(["http://a.test", "https://a.test/s"].map(|url| route(url, &[&web])));
    let server = Server::with(Limits::default(), &table);
    let claims = "X-Forwarded-For: 192.0.2.1\r\nX-Forwarded-Proto: https\r\n";
    let direct = [
        "> x-forwarded-for: 127.0.0.1\n",
        "> x-forwarded-proto: http\n",
    ];
    assert_has(&server.get("/", claims).await, &direct);
    assert_status(&server.get("/s", claims).await, 308);
    table.trusted_proxies = vec!["127.0.0.0/8".parse().unwrap()];
    assert_eq!(server.proxy.replace(&table), []);
    let relayed = [
        "> x-forwarded-for: 192.0.2.1, 127.0.0.1\n",
        "> x-real-ip: 192.0.2.1\n",
    ];
    assert_has(&server.get("/s", claims).await, &relayed);
    assert_eq!(server.record(3).await.client, "192.0.2.1".parse().ok());
    let forged = claims.replace("192.0.2.1", "10.0.0.1, 192.0.2.1");
    assert_has(&server.get("/s", &forged).await, &relayed);
}

#[tokio::test]
async fn clients_use_ipv6_and_ipv4_on_sockets_of_ipv6() {
    let table = table([route("http://a.test", &[&echo("web").await])]);
    for (address, client) in [("[::1]:0", "::1"), ("[::ffff:127.0.0.1]:0", "127.0.0.1")] {
        let sockets = [address; 2].map(|address| std::net::TcpListener::bind(address).unwrap());
        let server = Server::on(sockets, Limits::default(), &table);
        assert_has(
            &server.get("/", "").await,
            &[&format!("> x-forwarded-for: {client}\n")],
        );
    }
}

#[tokio::test]
async fn an_invalid_entry_affects_no_other_and_opens_nothing() {
    let web = echo("web").await;
    let urls = [
        "http://a.test",
        "http://a.test/admin",
        "http://A.test/",
        "http://a b",
    ];
    let mut table = table(urls.map(|url| route(url, &[&web])));
    table.routes[1].htpasswd = Some(Secret("admin:hunter2".into()));
    table.certificates = vec![certificate(&["a.test"])];
    table.certificates[0].key_pem = certificate(&["a.test"]).key_pem;
    let server = Server::start([]);
    // The second time, the proxy compares with the invalid entries.
    for _ in 0..2 {
        let problems = server.proxy.replace(&table);
        let texts: Vec<_> = problems.iter().map(ToString::to_string).collect();
        assert_eq!(texts.len(), 4, "{texts:?}");
        assert_has(
            &texts[0],
            &["certificate for a.test: the key does not belong"],
        );
        assert_has(&texts[1], &["route http://a.test/admin: line 1"]);
        assert_has(&texts[2], &["the same URL"]);
        assert_eq!(table.certificates[0].check().as_ref(), Err(&problems[0]));
        assert_eq!(table.routes[3].check().as_ref(), Err(&problems[3]));
        assert_status(&server.get("/", "").await, 200);
        assert_status(&server.get("/admin", "").await, 500);
    }
    let printed = format!("{table:?}");
    assert!(!printed.contains("hunter2") && !printed.contains("PRIVATE KEY"));
    let json = serde_json::to_string(&table).unwrap();
    assert_eq!(serde_json::from_str::<Table>(&json).unwrap(), table);
}
