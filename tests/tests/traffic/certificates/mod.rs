//! Certificates of routes, from a CA inside the lab.

mod dns;
mod long;

use anyhow::{Context, Result, ensure};
use cluster_tests::pebble::Pebble;
use cluster_tests::shell::{LIMIT, Shell, contains};
use cluster_tests::web::Client;
use cluster_tests::{Lab, paths, wait_for};
use serde_json::Value;

const SHOP: &str = "shop.example.com";
const SHOP_URL: &str = "https://shop.example.com/";
const DAYS_90_S: u32 = 90 * 86_400;

/// Runs a scenario in a lab with a CA whose certificates have this lifetime.
fn with_ca(
    nodes: usize,
    managers: usize,
    lifetime_s: u32,
    scenario: impl FnOnce(&Lab, &Pebble<'_>) -> Result<()>,
) {
    let lab = Lab::builder()
        .nodes(nodes)
        .managers(managers)
        .neighbour()
        .up()
        .expect("a lab");
    let run = || {
        let image = paths::image("busybox")?;
        Shell(lab.node(1)).ok(&format!("c image load -i '{}'", image.display()))?;
        scenario(&lab, &Pebble::start(&lab, lifetime_s)?)
    };
    lab.passes(run());
}

/// Returns a service that answers with its name.
fn server(name: &str, port: u16, routes: &str) -> String {
    format!(
        "  {name}:
    image: busybox:1
    stop_signal: SIGKILL
    command: sh -c 'mkdir /w; echo {name} >/w/index.html; exec httpd -f -p {port} -h /w'
    x-routes: [{routes}]
"
    )
}

/// Deploys a service with a route for each host.
fn deploy(manager: Shell<'_>, hosts: &[&str]) -> Result<String> {
    let routes = Vec::from_iter(hosts.iter().map(|host| format!("'https://{host} -> 5000'")));
    manager.deploy(&format!(
        "services:\n{}",
        server("web", 5000, &routes.join(", "))
    ))
}

/// Returns the certificate's part of a host's row in `route ls`.
fn row(manager: Shell<'_>, host: &str) -> Result<Value> {
    let rows = manager
        .0
        .run_json(["clusterctl", "route", "ls", "--format", "json"])?;
    let url = format!("https://{host}");
    let row = rows
        .as_array()
        .and_then(|rows| rows.iter().find(|row| row["url"] == *url));
    Ok(row.with_context(|| format!("no {url} in {rows}"))?["certificate"].clone())
}

/// Waits until a host's problem contains all these texts, and returns its row.
fn problem(manager: Shell<'_>, host: &str, parts: &[&str]) -> Result<Value> {
    let mut last = Value::Null;
    wait_for(format!("{host} has a problem"), LIMIT, || {
        last = row(manager, host)?;
        contains(last["problem"].as_str().unwrap_or_default(), parts).map(|()| true)
    })?;
    Ok(last)
}

fn clients(lab: &Lab, root: &str) -> Result<Vec<Client>> {
    lab.nodes()
        .map(|node| Client::new(node.address()).trusting(root))
        .collect()
}

/// Returns the certificate with which all nodes serve the shop.
fn one_order_serves_all_nodes(lab: &Lab, pebble: &Pebble<'_>) -> Result<Vec<u8>> {
    let manager = Shell(lab.node(1));
    pebble.point_to_nodes(SHOP)?;
    let web = server("web", 5000, r#""https://shop.example.com -> 5000""#);
    let api = server(
        "api",
        8000,
        r#"{url: "https://shop.example.com/api", port: 8000, strip_path: true}"#,
    );
    let output = manager.deploy(&format!("services:\n{web}{api}"))?;
    contains(&output, &["clusterctl cluster update --acme-email"])?;
    contains(&pebble.turn_on(manager)?, &["data:text/plain"])?;
    let mut certificates = Vec::new();
    for client in clients(lab, &pebble.root()?)? {
        let page = client.wait_for(SHOP_URL, 200)?;
        assert_eq!(page.body, "web\n");
        assert_eq!(
            client.wait_for("https://shop.example.com/api/", 200)?.body,
            "api\n"
        );
        certificates.push(page.certificate);
    }
    certificates.dedup();
    assert_eq!((certificates.len(), pebble.orders()?), (1, 1));
    let row = row(manager, SHOP)?;
    ensure!(
        row["source"] == "acme" && row["not_after"].is_string() && row["problem"].is_null(),
        "{row}"
    );
    manager.fails("c route retry shop.example.com", "is valid until")?;
    Ok(certificates.remove(0))
}

fn wrong_names_cost_no_order(lab: &Lab, pebble: &Pebble<'_>, certificate: &[u8]) -> Result<()> {
    let manager = Shell(lab.node(1));
    let client = clients(lab, &pebble.root()?)?.remove(1);
    pebble.point_to_nodes("unknown.example.com")?;
    ensure!(client.get("https://unknown.example.com/").is_err());

    let (moved, split, typo) = ("moved.example.com", "split.example.com", "typo.example.com");
    pebble.set_dns(moved, &[pebble.address()])?;
    pebble.point_to_nodes(split)?;
    pebble.split_dns(split, pebble.address())?;
    manager.ok("c stack rm s")?;
    deploy(manager, &[SHOP, moved, split, typo, "*.apps.test", "nas"])?;
    let elsewhere = format!(
        "points to {}, and a server outside this cluster",
        pebble.address()
    );
    let nodes = format!("node2 has {}", lab.node(2).address());
    problem(manager, moved, &[&elsewhere, &nodes, "port 80"])?;
    problem(manager, split, &[&elsewhere, "route retry --force"])?;
    problem(manager, typo, &["has no address"])?;
    contains(
        &manager.run("c status")?.stdout,
        &["moved.example.com has no certificate"],
    )?;
    ensure!(
        client.wait_for(SHOP_URL, 200)?.certificate == certificate,
        "the stack has lost its certificate"
    );
    assert_eq!(pebble.orders()?, 1);

    pebble.point_to_nodes(moved)?;
    manager.ok("c route retry moved.example.com; c route retry --force split.example.com")?;
    for host in [moved, split] {
        client.wait_for(&format!("https://{host}/"), 200)?;
    }
    assert_eq!(pebble.orders()?, 3);
    Ok(())
}

/// Uses curl, because OpenSSL has its own rules for name constraints.
fn private_names_need_only_the_clusters_root(lab: &Lab) -> Result<()> {
    let manager = Shell(lab.node(1));
    manager.ok("c route ca >ca.pem")?;
    let curl = format!(
        "curl -sS --noproxy '*' --cacert ca.pem --connect-to ::{}:",
        lab.node(3).address()
    );
    for host in ["a.apps.test", "nas"] {
        manager.prints_soon(&format!("{curl} https://{host}/"), "web")?;
    }
    Ok(())
}

#[test]
fn public_names_get_one_order_each_and_only_when_they_lead_to_the_cluster() {
    with_ca(3, 1, DAYS_90_S, |lab, pebble| {
        let certificate = one_order_serves_all_nodes(lab, pebble)?;
        wrong_names_cost_no_order(lab, pebble, &certificate)?;
        private_names_need_only_the_clusters_root(lab)
    });
}
