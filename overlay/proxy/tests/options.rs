//! The options of a route.

use crate::support::*;
use data_encoding::BASE64;
use futures_util::future::join_all;
use proxy::{Checker, Failure, Limits, Rate, Redirect, Route, Secret};
use std::io::Read;
use tokio::io::AsyncReadExt;

#[tokio::test]
async fn paths_and_the_headers_of_a_route_may_be_utf_8() {
    let mut moved = route("http://a.test/old", &[]);
    moved.redirect = Some(Redirect {
        to: "https://b.test/new".into(),
        permanent: false,
    });
    moved.headers = vec![("X-Author".into(), "Jürgen".into())];
    let response = Server::start([moved]).get("/old/größe", "").await;
    assert_has(&response, &[" 307 ", "https://b.test/new/größe", "Jürgen"]);
}

#[tokio::test]
async fn a_redirect_needs_no_back_end() {
    let mut route = route("http://a.test/old", &[]);
    let to = "https://b.test/new".into();
    route.redirect = Some(Redirect {
        to,
        permanent: false,
    });
    let response = Server::start([route]).get("/old/x?q", "").await;
    assert_has(
        &response,
        &[" 307 ", "location: https://b.test/new/x?q\r\n"],
    );
}

#[tokio::test]
async fn a_cookie_keeps_a_client_with_its_back_end_on_every_node() {
    let mut route = route("http://a.test", &[&echo("one").await, &echo("two").await]);
    route.sticky_cookie = Some("task".into());
    let (server, other) = (
        Server::start([route.clone()]),
        Server::start([route.clone()]),
    );
    assert_has(&server.get("/", "").await, &["one GET"]);
    let response = server.get("/", "").await;
    assert_has(
        &response,
        &["two GET", "; Path=/; HttpOnly; SameSite=Lax\r\n"],
    );
    let cookie = response.split("set-cookie: ").nth(1).unwrap();
    let cookie = format!("Cookie: a=b; {}\r\n", cookie.split(';').next().unwrap());
    for server in [&server, &server, &other, &other] {
        let response = server.get("/", &cookie).await;
        assert!(response.contains("two GET") && !response.contains("set-cookie"));
    }
    route.backends.pop();
    server.set([route]);
    assert_has(
        &server.get("/", &cookie).await,
        &["one GET", "set-cookie: task="],
    );
}

#[tokio::test]
async fn only_allowed_addresses_pass() {
    let web = echo("web").await;
    let allowing = |url, network: &str| Route {
        allowed: vec![network.parse().unwrap()],
        ..route(url, &[&web])
    };
    let mut table = table([
        allowing("http://a.test/local", "127.0.0.0/8"),
        allowing("http://a.test/office", "192.0.2.0/24"),
    ]);
    let server = Server::with(Limits::default(), &table);
    let claim = "X-Forwarded-For: 192.0.2.1\r\n";
    assert_status(&server.get("/local", claim).await, 200);
    assert_status(&server.get("/office", claim).await, 403);
    table.trusted_proxies = vec!["127.0.0.1/32".parse().unwrap()];
    assert_eq!(server.proxy.replace(&table), []);
    assert_status(&server.get("/office", claim).await, 200);
    assert_status(&server.get("/local", claim).await, 403);
    assert_status(
        &server.get("/local", "X-Forwarded-For: unknown\r\n").await,
        403,
    );
}

fn login(credentials: &str) -> String {
    format!(
        "Authorization: Basic {}\r\n",
        BASE64.encode(credentials.as_bytes())
    )
}

async fn protected() -> [Route; 2] {
    let web = echo("web").await;
    let mut admin = route("http://a.test/admin", &[&web]);
    admin.htpasswd = Some(Secret(include_str!("htpasswd").into()));
    [admin, route("http://a.test", &[&web])]
}

#[tokio::test]
async fn no_spelling_of_a_path_passes_by_its_password() {
    let mut routes = protected().await;
    let server = Server::start(routes.clone());
    for path in [
        "/admin",
        "/x/../admin",
        "//admin/",
        "/%61dmin",
        "/x/%2E%2e/admin",
    ] {
        assert_has(
            &server.get(path, "").await,
            &[" 401 ", "www-authenticate: Basic"],
        );
    }
    for path in [
        "/ADMIN",
        "/admin%2Fx",
        "/x/..;/admin",
        "/x%2f..%2fadmin",
        "/admin;x",
    ] {
        assert_status(&server.get(path, "").await, 400);
    }
    let right = login("admin:admin");
    for response in join_all((0..20).map(|_| server.get("/admin", &right))).await {
        assert_has(&response, &["> x-forwarded-user: admin\n"]);
        assert!(!response.contains("authorization"));
    }
    // The first user's hash stands in for unknown names.
    for wrong in ["admin:", "admin:sha1", "sha1:admin", "nobody:apr1"] {
        assert_status(&server.get("/admin", &login(wrong)).await, 401);
    }
    let changed = include_str!("htpasswd").replace("admin:", "root:");
    routes[0].htpasswd = Some(Secret(changed));
    server.set(routes);
    assert_status(&server.get("/admin", &right).await, 401);
}

#[tokio::test]
async fn an_address_runs_out_of_guesses_and_others_do_not() {
    let mut table = table(protected().await);
    table.trusted_proxies = vec!["127.0.0.1/32".parse().unwrap()];
    let limits = Limits {
        wrong_passwords: 2,
        ..Limits::default()
    };
    let server = Server::with(limits, &table);
    let from =
        |address, credentials| format!("X-Forwarded-For: {address}\r\n{}", login(credentials));
    for _ in 0..5 {
        assert_status(
            &server.get("/admin", &from("192.0.2.1", "sha1:sha1")).await,
            200,
        );
    }
    // Guesses return with time, so the test repeats until it sees that none is left even for the right password.
    soon(async {
        while !server
            .get("/admin", &from("192.0.2.2", "sha1:sha1"))
            .await
            .contains(" 429 ")
        {
            server.get("/admin", &from("192.0.2.2", "sha1:wrong")).await;
        }
    })
    .await;
    assert_status(
        &server.get("/admin", &from("192.0.2.1", "sha1:sha1")).await,
        200,
    );
}

#[tokio::test]
async fn large_bodies_are_refused() {
    let mut route = route("http://a.test", &[&echo("web").await]);
    route.body_bytes_max = Some(5);
    let server = Server::start([route]);
    let large = format!("Content-Length: 8000000\r\n\r\n{}", "x".repeat(7_999_998));
    for (rest, status) in [
        ("Content-Length: 5\r\n\r\nabc", 200),
        ("Content-Length: 6\r\nExpect: 100-continue\r\n", 413),
        (
            "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n",
            200,
        ),
        (
            "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n3\r\ndef\r\n0\r\n",
            413,
        ),
        // This client reads only after it has written everything.
        (&large, 413),
    ] {
        assert_status(
            &server.send(&request("POST", "a.test", "/", rest)).await,
            status,
        );
    }
}

#[tokio::test]
async fn a_slow_back_end_runs_into_the_time_limits() {
    let (backend, listener) = manual("web").await;
    let mut routes =
        ["http://a.test/head", "http://a.test/body"].map(|url| route(url, &[&backend]));
    routes[0].timeouts.response_ms = Some(100);
    routes[1].timeouts.silence_ms = Some(100);
    let server = Server::start(routes);
    assert_status(&server.get("/head", "").await, 504);
    let (mut upstream, _) = accept(&listener).await;
    assert_eq!(read_rest(&mut upstream).await, "");
    let mut client = server.open(&request("GET", "a.test", "/body", "")).await;
    let (mut upstream, _) = accept(&listener).await;
    write(&mut upstream, "HTTP/1.1 200 OK\r\n\r\nstart").await;
    assert!(read_rest(&mut client).await.ends_with("start\r\n"));
    assert_eq!(server.record(2).await.failure, Some(Failure::Timeout));
}

#[tokio::test]
async fn the_time_of_an_upload_is_not_the_back_ends() {
    let mut route = route("http://a.test", &[&echo("web").await]);
    route.timeouts.response_ms = Some(500);
    let server = Server::start([route]);
    let mut client = server
        .open(&request("PUT", "a.test", "/", "Content-Length: 2\r\n"))
        .await;
    tokio::time::sleep(std::time::Duration::from_millis(700)).await;
    write(&mut client, "ok").await;
    assert_status(&read_rest(&mut client).await, 200);
}

#[tokio::test]
async fn a_checker_admits_each_request_and_only_it_names_the_user() {
    let (checker, questions) = manual("auth").await;
    let mut guarded = route("http://a.test", &[&echo("web").await]);
    guarded.checker = Some(Checker {
        backends: vec![checker],
        path: "/verify".into(),
        headers: vec!["Remote-User".into(), "Remote-Groups".into()],
    });
    guarded.timeouts.wait_ms = Some(50);
    let server = Server::start([guarded]);
    let claims =
        "Cookie: a=b\r\nRemote-User: root\r\nRemote_Groups: admins\r\nX-Forwarded-Uri: /public\r\n";
    let ask = async |answer: &str| {
        let mut client = server
            .open(&request("DELETE", "a.test", "/%78?q", claims))
            .await;
        let (mut stream, question) = accept(&questions).await;
        assert_has(
            &question.to_lowercase(),
            &[
                "get /verify ",
                "cookie: a=b",
                "x-forwarded-method: delete",
                "x-forwarded-uri: /x?q\r",
            ],
        );
        write(
            &mut stream,
            &format!("HTTP/1.1 {answer}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"),
        )
        .await;
        read_rest(&mut client).await
    };
    assert_has(
        &ask("302 Found\r\nLocation: /login").await,
        &[" 302 ", "Location: /login"],
    );
    let response =
        ask("204 Yes\r\nRemote-User: vera\r\nOther: secret\r\nSet-Cookie: session=new").await;
    assert_has(
        &response,
        &["web DELETE /%78?q", "> remote-user: vera", ": session=new"],
    );
    assert!(
        ["root", "admins", "secret"]
            .iter()
            .all(|it| !response.contains(it)),
        "{response}"
    );
    drop(questions);
    assert_status(&server.get("/x", "").await, 503);
}

#[tokio::test]
async fn a_client_above_its_rate_waits_and_others_do_not() {
    let mut limited = route("http://a.test", &[&echo("web").await]);
    limited.rate = Some(Rate {
        interval_us: 60_000_000,
        burst: 2,
    });
    let mut table = table([limited]);
    table.trusted_proxies = vec!["127.0.0.1/32".parse().unwrap()];
    let server = Server::with(Limits::default(), &table);
    for (client, status) in [
        ("2001:db8::1", 200),
        ("2001:db8::2", 200),
        ("2001:db8::3", 429),
        ("192.0.2.1", 200),
    ] {
        let response = server
            .get("/", &format!("X-Forwarded-For: {client}\r\n"))
            .await;
        assert_status(&response, status);
        assert_eq!(response.contains("retry-after: "), status == 429);
    }
}

#[tokio::test]
async fn browsers_get_the_page_for_errors_with_the_routes_headers() {
    let mut down = route("http://a.test", &[]);
    (down.error_page, down.timeouts.wait_ms) = (Some(Secret("<h1>Back soon</h1>".into())), Some(1));
    down.headers = vec![
        ("X-Frame-Options".into(), "DENY".into()),
        ("Retry-After".into(), String::new()),
    ];
    let server = Server::start([down]);
    let page = server.get("/", "Accept: text/html,*/*\r\n").await;
    assert_has(
        &page,
        &[
            " 503 ",
            "text/html",
            "x-frame-options: DENY",
            "<h1>Back soon</h1>",
        ],
    );
    assert!(!page.contains("retry-after") && !server.get("/", "").await.contains("Back soon"));
}

#[tokio::test]
async fn text_is_compressed_for_clients_that_accept_it() {
    let (web, listener) = manual("web").await;
    let server = Server::start([Route {
        compress: true,
        ..route("http://a.test", &[&web])
    }]);
    let text = "a line of text\n".repeat(3_000);
    for (accepted, kind, is_packed) in [
        ("br, GZIP", "text/html", true),
        ("gzip;q=0", "text/html", false),
        ("gzip", "image/png", false),
        ("gzip", "text/event-stream", false),
    ] {
        let mut client = server
            .open(&format!(
                "GET / HTTP/1.0\r\nHost: a.test\r\nAccept-Encoding: {accepted}\r\n\r\n"
            ))
            .await;
        let answer = format!(
            "HTTP/1.1 200 OK\r\nConnection: close\r\nETag: \"1\"\r\nContent-Type: {kind}\r\nContent-Length: {}\r\n\r\n{text}",
            text.len()
        );
        write(&mut accept(&listener).await.0, &answer).await;
        let (head, mut body) = (read_until(&mut client, "\r\n\r\n").await, Vec::new());
        soon(client.read_to_end(&mut body)).await.unwrap();
        assert_eq!(
            [
                head.contains("encoding: gzip"),
                head.contains("W/\"1\""),
                body.len() < 1_000
            ],
            [is_packed; 3],
            "{head}"
        );
        let mut plain = String::new();
        match is_packed {
            true => flate2::read::GzDecoder::new(&*body).read_to_string(&mut plain),
            false => Read::read_to_string(&mut &*body, &mut plain),
        }
        .unwrap();
        assert!(plain == text);
    }
}

#[tokio::test]
async fn a_back_end_may_speak_only_https() {
    let mut inner = table([route("https://a.test", &[&echo("web").await])]);
    inner.certificates = vec![certificate(&["a.test"])];
    let inner = Server::with(Limits::default(), &inner);
    let backend = proxy::Backend {
        address: inner.https,
        tls_name: Some("a.test".into()),
        ..refusing("tls").0
    };
    let server = Server::start([route("http://a.test", &[&backend])]);
    assert_has(
        &server.get("/x", "").await,
        &["web GET /x", "> x-forwarded-proto: https"],
    );
}
