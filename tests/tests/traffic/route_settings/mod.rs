//! Routes as users set them: refusals, later deploys, other clients, and the cluster's settings.

use anyhow::{Result, ensure};
use cluster_tests::shell::{Shell, contains, in_lab};

const STACK: &str = r#"
services:
  a: {<<: *idle, x-routes: ["https://Shop.test/ -> 80"]}
  b:
    <<: *idle
    x-routes: [{url: "https://shop.test/admin", port: 81, basic_auth: users}]
secrets:
  users: {file: users}
"#;
/// The password `a` in SHA-1.
const HASH: &str = "{SHA}hvfkN/qlp/zhXR3cuerq6jd2Z7g=";
const ROUTES: &str =
    r#"c route ls --format json | jq -r 'map("\(.url)=\(.service)") | "[\(join(" "))]"'"#;
const TASKS: &str = "c service ps --format json s_a s_b | jq -r '.[].id' | sort";

fn taken_ports_are_refused(node: Shell<'_>, worker: Shell<'_>) -> Result<()> {
    node.write(STACK)?;
    node.ok(&format!("echo 'ann:{HASH}' >users"))?;
    node.ok("docker run -d --name old -p 443:80 busybox:1 sleep 1000")?;
    node.fails("c deploy s", "routes need port 443/tcp, which ")?;
    node.ok("docker rm -f old")?;
    worker.ok("python3 -m http.server 80 >/dev/null 2>&1 & echo $! >pid")?;
    worker.prints_soon("ss -Hltn", ":80 ")?;
    let refusal = node.ok("! c deploy --plan s")?;
    contains(&refusal, &["port 80/tcp", "python", "on node node2"])?;
    worker.ok("kill $(cat pid)")?;
    worker.prints_soon("ss -Hltn | grep -q ':80 ' || echo free", "free")
}

fn later_deploys(node: Shell<'_>) -> Result<()> {
    let output = node.ok("c deploy -d s")?;
    node.prints_soon("c status", "2 of 2 running")?;
    contains(
        &output,
        &["Route: https://shop.test/admin", "clusterctl route ca"],
    )?;
    node.prints("c route ca", "BEGIN CERTIFICATE")?;
    node.prints("c route ls", "Served by: node1, node2")?;
    node.prints("c deploy -d s", "unchanged service s_b")?;
    node.fails(
        "c deploy other",
        "route https://shop.test belongs to service s_a",
    )?;
    node.fails("c service create -p 80:80 busybox:1", "needed by route")?;

    let tasks = node.ok(TASKS)?;
    node.ok("echo ann:plain >users")?;
    node.fails("c deploy s", "line 1 of the password file")?;
    node.ok(&format!("echo 'bob:{HASH}' >users"))?;
    node.write(
        &STACK
            .replace("  a:", "  x:")
            .replace("  b:", "  a:")
            .replace("  x:", "  b:"),
    )?;
    node.prints("c deploy --plan s", "+ x-routes: https://shop.test -> 80")?;
    // The swap is tried on the running tasks first.
    for (service, port) in [("s_a", 81), ("s_b", 80)] {
        node.ok(&format!("c exec {service} httpd -p {port}"))?;
    }
    node.prints("c deploy -d s", "updated secret s_users")?;
    node.prints_soon(
        ROUTES,
        "[https://shop.test=s_b https://shop.test/admin=s_a]",
    )?;
    ensure!(
        node.ok(TASKS)? == tasks,
        "a change of routes has replaced tasks"
    );
    Ok(())
}

fn other_commands(node: Shell<'_>) -> Result<()> {
    node.ok("docker service update -d --env-add A=1 s_a")?;
    node.prints(
        "c service inspect --pretty s_a",
        "https://shop.test/admin -> 81, basic_auth: s_users",
    )?;
    node.ok("docker service create -d --no-resolve-image --name solo --stop-signal KILL busybox:1 sleep 1000")?;
    let added = node.ok("c service update -d --route-add 'https://solo.example.com -> 80' solo")?;
    contains(&added, &["Route: https://solo.example.com", "--acme-email"])?;
    node.fails("c route retry Solo.example.com", "--acme-email")?;
    node.prints("c service ls | grep solo", "routes")?;
    node.ok("c service update -d --route-rm https://solo.example.com solo")?;
    node.ok("c stack rm -d s")?;
    node.prints(ROUTES, "[]")?;
    node.prints(
        "c service create -d --name new --route 'https://shop.test -> 80' busybox:1 sleep 1000",
        "Route: https://shop.test",
    )
}

fn cluster_settings(node: Shell<'_>) -> Result<()> {
    node.fails(
        "c cluster update --route-constraint node.labels.edge==1",
        "no node",
    )?;
    node.fails(
        "c cluster update --dashboard https://shop.test",
        "service new has the route",
    )?;
    node.fails(
        "c cluster update --acme-email a@example.com --acme-directory https://127.0.0.1:9/dir",
        "127.0.0.1:9",
    )?;
    node.prints(
        "c cluster update --workers strict",
        "no longer served by node2",
    )?;
    node.prints(
        "c cluster update --dashboard https://admin.test --trusted-proxy 192.0.2.1,10.0.0.0/8",
        "managers only: node1",
    )?;
    let settings = "c cluster inspect --format json | jq -c '.routes | [.acme_email, .trusted_proxies, .dashboard]'";
    node.prints(
        settings,
        r#"["",["192.0.2.1/32","10.0.0.0/8"],"https://admin.test"]"#,
    )?;
    node.ok("c cluster update --dashboard none --trusted-proxy ''")?;
    node.prints(settings, r#"["",[],null]"#)
}

#[test]
fn routes_are_refused_changed_kept_and_freed() {
    in_lab(1, |[node, worker]| {
        taken_ports_are_refused(node, worker)?;
        later_deploys(node)?;
        other_commands(node)?;
        cluster_settings(node)
    });
}
