//! Requests while the service, the daemons and the proxy change.

use super::{
    SHOP, WebSocket, clients, deploy, each_post_arrived_once, next_proxy, no_proxy,
    without_a_failure,
};
use anyhow::{Result, ensure};
use cluster_tests::shell::{LIMIT, Shell, contains, in_lab};
use cluster_tests::wait_for;
use cluster_tests::web::{self, Client, Load};
use std::process::Stdio;

/// One replica with a volume, so that an update stops it first.
const STACK: &str = "
services:
  web:
    <<: *server
    environment: {NAME: first}
    volumes: ['/usr:/usr:ro', 'data:/data']
    healthcheck: {test: nc 127.0.0.1 8000 -e true, interval: 2s}
    deploy: {update_config: {order: stop-first, monitor: 100ms, failure_action: rollback}, placement: {constraints: [node.hostname==node2]}}
    x-routes: ['https://shop.test -> 8000', {url: 'https://shop.test/now', port: 8000, wait_timeout: 0s}]
volumes: {data: {}}";

#[test]
fn no_request_fails_during_updates_restarts_and_upgrades() {
    in_lab(2, |nodes @ [first, _, worker]| {
        deploy(first, STACK)?;
        let all = clients(first, nodes)?;
        let sent = without_a_failure(&all, |load| {
            for name in ["second", "third"] {
                deploy(
                    first,
                    &STACK.replace("NAME: first", &format!("NAME: {name}")),
                )?;
                contains(&all[2].get(SHOP)?.body, &[name])?;
            }
            first.ok("c service update -d --entrypoint false s_web")?;
            first.prints_soon("c service inspect s_web", "rolled_back")?;
            contains(&all[2].get(SHOP)?.body, &["third"])?;
            no_replicas(first, &all[2])?;
            restarts(nodes, &all[2], load)?;
            upgrade(worker, &all[2])
        })?;
        each_post_arrived_once(first, sent)?;

        let proxy = next_proxy(first, None)?;
        proxy.signal(libc::SIGKILL)?;
        next_proxy(first, Some(proxy))?;
        all[0].wait_for(SHOP, 200)?;

        worker.ok("clusterd stop-containers")?;
        no_proxy(worker)
    });
}

#[test]
fn a_task_behind_a_route_keeps_its_link_while_the_daemon_restarts() {
    in_lab(1, |[node]| {
        deploy(node, &STACK.replace("node2", "node1"))?;
        let read_link = "c exec s_web cat /sys/class/net/eth0/ifindex";
        let link = node.ok(read_link)?;
        node.0.stop()?;
        node.0.start()?;
        node.prints_soon(read_link, "")?;
        ensure!(node.ok(read_link)? == link, "the link was created again");
        Ok(())
    });
}

/// Requests wait while the service has no task, unless their route has no time for that.
fn no_replicas(manager: Shell<'_>, client: &Client) -> Result<()> {
    manager.ok("c service scale s_web=0")?;
    client.wait_for("https://shop.test/now", 503)?;
    manager.prints("c route ls --format json | jq '.[0].ready_tasks'", "0")?;
    manager.ok("c service scale s_web=1")?;
    client.wait_for("https://shop.test/now", 200).map(drop)
}

/// The proxies serve without daemons, and keep their keys when daemons start that can't get any.
fn restarts(nodes: [Shell<'_>; 3], client: &Client, load: &Load) -> Result<()> {
    let [first, second, worker] = nodes;
    let proxies = || nodes.map(|node| web::proxies(node.0).ok());
    let before = proxies();
    let mut socket = WebSocket::open(client)?;
    worker.0.kill()?;
    second.0.stop()?;
    first.0.stop()?;
    load.advance(25)?;

    first.0.start()?;
    worker.0.start()?;
    for node in [first, worker] {
        node.ok("docker ps")?;
    }
    load.advance(150)?;

    second.0.start()?;
    first.prints_soon("c route logs -n 50 shop.test", "node3")?;
    ensure!(proxies() == before, "a restart has replaced a proxy");
    socket.echo()
}

/// Another build replaces the proxy, which first finishes its connections. The node is left without a daemon.
fn upgrade(node: Shell<'_>, client: &Client) -> Result<()> {
    let old = next_proxy(node, None)?;
    let mut socket = WebSocket::open(client)?;
    // A copy of the program counts as another build.
    node.ok("cp $(command -v clusterd) upgraded")?;
    node.0.stop()?;
    let log = std::fs::File::options()
        .append(true)
        .open(node.0.log_path()?)?;
    let mut command = node.0.command(["/srv/upgraded"])?;
    let mut daemon = command.stdout(Stdio::null()).stderr(log).spawn()?;
    let replaced = (|| {
        wait_for("two proxies run", LIMIT, || {
            Ok(web::proxies(node.0)?.len() == 2)
        })?;
        socket.echo()?;
        drop(socket);
        next_proxy(node, Some(old))
    })();
    node.ok(&format!("kill {}", daemon.id()))?;
    daemon.wait()?;
    replaced.map(drop)
}
