//! A stack's routes on three nodes, from the first deploy to its removal.

use super::{SHOP, WebSocket, clients, deploy, isolation, no_proxy};
use anyhow::{Context, Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};
use cluster_tests::web::Client;
use std::collections::BTreeSet;

const STACK: &str = "
services:
  web:
    <<: *server
    environment: {NAME: web}
    networks: [front]
    deploy: {replicas: 2}
    x-routes:
      - https://shop.test -> 8000
      - http://plain.test -> 8000
      - {url: 'https://shop.test/admin', port: 8000, basic_auth: users}
      - {url: 'https://shop.test/office', port: 8000, allow: [192.0.2.7]}
      - {url: 'https://*.own.test', port: 8000, certificate: chain, key: key}
  api:
    <<: *server
    environment: {NAME: api}
    networks: [back]
    deploy: {placement: {constraints: [node.hostname==node3]}}
    x-routes:
      - {url: 'https://shop.test/api', port: 8000, strip_path: true}
      - {url: 'https://shop.test/api/v2', port: 8000}
networks: {front: {}, back: {}}
secrets: {users: {file: ./users}, chain: {file: ./own.pem}, key: {file: ./own.key}}";
const PASSWORDS: &str = "echo ann:$(openssl passwd -5 secret) >users";
/// `ann:secret`
const RIGHT: (&str, &str) = ("authorization", "Basic YW5uOnNlY3JldA==");
/// `ann:wrong`
const WRONG: (&str, &str) = ("authorization", "Basic YW5uOndyb25n");
const CERTIFICATE: &str = "openssl req -config /dev/null -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 60 \
    -subj /CN=own -addext 'subjectAltName=DNS:*.own.test' -keyout own.key -out own.pem 2>/dev/null; cat own.pem";

#[test]
fn all_nodes_serve_a_stack_and_nothing_stays_of_it() {
    in_lab(1, |nodes @ [manager, second, third]| {
        nodes.into_iter().try_for_each(no_proxy)?;
        let key_files = isolation::files_with(second, "PRIVATE KEY")?;
        manager.ok(PASSWORDS)?;
        let own = manager.ok(CERTIFICATE)?;
        let key = manager.ok("sed -n 3p own.key")?;

        manager.ok("c cluster update --route-constraint node.hostname!=node3")?;
        contains(&deploy(manager, STACK)?, &["https://shop.test/api"])?;
        let [_, client] = clients(manager, [manager, second])?;
        client.wait_for("https://shop.test/api", 200)?;
        no_proxy(third)?;
        ensure!(isolation::daemon_holds(second, &key)?);
        ensure!(!isolation::daemon_holds(third, &key)?, "node3 has a key");

        manager.ok("c cluster update --route-constraint ''")?;
        let all = clients(manager, nodes)?;
        for client in &all {
            hosts_and_paths(client)?;
            protocols(client)?;
            passwords(client)?;
        }
        let certificates = all.iter().map(|client| Ok(client.get(SHOP)?.certificate));
        ensure!(certificates.collect::<Result<BTreeSet<_>>>()?.len() == 1);
        own_certificate(manager, third, &own)?;
        client_addresses(manager, second, &client)?;
        listings(manager, &client)?;

        isolation::proxy_has_no_privileges(second)?;
        isolation::proxy_joins_no_networks(manager, third)?;
        let hash = manager.ok("cut -d'$' -f4 users")?;
        for secret in [key, hash] {
            let found = isolation::files_with(second, &secret)?;
            ensure!(found.is_empty(), "a secret is in {found}");
        }
        let found = isolation::files_with(second, "PRIVATE KEY")?;
        ensure!(found == key_files, "a key is in {found}");

        manager.ok("c cluster update --route-constraint node.role==manager")?;
        [second, third].into_iter().try_for_each(no_proxy)?;
        all[0].get("https://shop.test/api")?.with_status(200)?;
        manager.ok("c stack rm s")?;
        no_proxy(manager)?;
        ensure!(manager.ok("c route ls -q")?.is_empty());
        Ok(())
    });
}

fn hosts_and_paths(client: &Client) -> Result<()> {
    for (url, request) in [
        ("https://shop.test/a?b=c", "web GET /a?b=c "),
        ("https://shop.test/apiary", "web GET /apiary "),
        ("https://shop.test/api/items", "api GET /items "),
        ("https://shop.test/api/v2/items", "api GET /api/v2/items "),
        ("http://plain.test/api", "web GET /api "),
    ] {
        contains(&client.get(url)?.with_status(200)?.body, &[request])?;
    }
    let redirect = client.get("http://shop.test/a?b=c")?;
    ensure!(redirect.header("location") == "https://shop.test/a?b=c");
    client.get("http://unknown.test/")?.with_status(404)?;
    ensure!(client.get("https://unknown.test/").is_err());

    // A task that didn't listen yet at its first request is avoided for some seconds.
    let mut tasks = BTreeSet::new();
    cluster_tests::wait_for("both tasks have answered", super::LIMIT, || {
        let page = client.get("http://plain.test/")?.with_status(200)?;
        tasks.insert(page.body.lines().nth(1).context("no task")?.to_owned());
        Ok(tasks.len() == 2)
    })
}

fn protocols(client: &Client) -> Result<()> {
    let page = client.clone().http2().send("POST", SHOP, &[], "order")?;
    ensure!(page.version == http::Version::HTTP_2);
    let parts = ["web POST / ", "host: shop.test", "x-forwarded-proto: https"];
    contains(&page.body, &parts)?;
    WebSocket::open(client)?.echo()
}

fn passwords(client: &Client) -> Result<()> {
    for path in ["admin", "x/../admin", "/admin/", "api/%2e%2e/admin"] {
        let page = client.get(&format!("{SHOP}{path}"))?;
        page.with_status(401).context(path)?;
    }
    let send = |header| client.send("GET", "https://shop.test/x/../admin", &[header], "");
    send(WRONG)?.with_status(401)?;
    let parts = ["web GET /admin ", "x-forwarded-user: ann"];
    contains(&send(RIGHT)?.body, &parts)
}

/// The user's wildcard certificate is served, and a deploy with new secrets replaces it.
fn own_certificate(manager: Shell<'_>, node: Shell<'_>, first: &str) -> Result<()> {
    let trusting = |root: &str| Client::new(node.0.address()).trusting(root);
    let old = trusting(first)?;
    old.get("https://a.own.test/")?.with_status(200)?;
    let new = trusting(&manager.ok(CERTIFICATE)?)?;
    let tasks = "c stack ps -q s | sort";
    let before = manager.ok(tasks)?;
    deploy(manager, STACK)?;
    new.wait_for("https://b.own.test/", 200)?;
    ensure!(old.get("https://a.own.test/").is_err());
    ensure!(manager.ok(tasks)? == before, "tasks were replaced");
    Ok(())
}

/// `client` sends to `node`.
fn client_addresses(manager: Shell<'_>, node: Shell<'_>, client: &Client) -> Result<()> {
    manager.ok("ip addr add fd00:41::1/64 dev eth0 nodad; c route ca >ca.pem")?;
    node.ok("ip addr add fd00:41::2/64 dev eth0 nodad")?;
    let curl = "curl -fsS -m 30 --noproxy '*' --cacert ca.pem --resolve 'shop.test:443:[fd00:41::2]' https://shop.test/";
    manager.prints(curl, "x-forwarded-for: fd00:41::1\n")?;

    let machine = node.ok("ip route show default | cut -d' ' -f3")?;
    let claim = [("x-forwarded-for", "192.0.2.7")];
    let send = |url| client.send("GET", url, &claim, "");
    let direct = format!("x-forwarded-for: {machine}\n");
    contains(&send(SHOP)?.body, &[&direct])?;
    send("https://shop.test/office")?.with_status(403)?;

    manager.ok(&format!("c cluster update --trusted-proxy {machine}/32"))?;
    cluster_tests::wait_for("the proxy is trusted", super::LIMIT, || {
        Ok(send("https://shop.test/office")?.status == 200)
    })?;
    let relayed = format!("x-forwarded-for: 192.0.2.7, {machine}\n");
    contains(&send(SHOP)?.body, &[&relayed])
}

/// `client` sends to node2.
fn listings(manager: Shell<'_>, client: &Client) -> Result<()> {
    manager.ok("c service update -d --route-add url=https://shop.test/closed,port=8001,wait_timeout=100ms s_api")?;
    client.wait_for("https://shop.test/closed", 502)?;
    client.get("https://shop.test/api/logged?token=hidden")?;
    let row = |url: &str, fields: &str| {
        format!("c route ls --format json | jq -c '.[] | select(.url == \"{url}\") | [{fields}]'")
    };
    let fields = ".service, .ready_tasks, .certificate.source, .certificate.not_after != null, (.nodes | sort)";
    let expected = r#"["s_web",2,"cluster",true,["node1","node2","node3"]]"#;
    manager.prints(&row("https://shop.test", fields), expected)?;
    manager.prints(&row("https://*.own.test", fields), r#""secret",true"#)?;
    let error = row("https://shop.test/closed", ".last_error.text");
    manager.prints_soon(&error, "refused")?;

    let filter = r#"select(.path == "/api/logged") | [.node, .service, .status, .task != ""]"#;
    let logged = format!("c route logs --format json s_api | jq -c '{filter}'");
    manager.prints_soon(&logged, r#"["node2","s_api",200,true]"#)?;
    let text = manager.ok("c route logs s_api")?;
    contains(&text, &["/api/logged", "node1", "node3"])?;
    let has_others = text.contains("plain.test") || text.contains("hidden");
    ensure!(!has_others, "{text}");
    Ok(())
}
