//! The options of a route.

use crate::support::*;
use data_encoding::BASE64;
use futures_util::future::join_all;
use proxy::{Failure, Limits, Redirect, Route, Secret};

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
