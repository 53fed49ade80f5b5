//! Nodes whose address changes keep their identity, and their containers and published ports become reachable again.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, paths, wait_for};
use serde_json::Value;
use std::net::Ipv4Addr;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

/// Changes the address of a node's eth0. clusterd may be running or stopped.
fn change_address(lab: &Lab, node: &Node<'_>, to: Ipv4Addr) -> Result<()> {
    let prefix = lab.record().subnet.prefix_len();
    let host = lab.host_address()?;
    let script = format!(
        "ip addr flush dev eth0 && ip addr add {to}/{prefix} dev eth0 && ip route replace default via {host}"
    );
    node.run_ok(["sh", "-c", &script]).map(drop)
}

/// Returns an unused address of the lab, with this last byte.
fn unused(lab: &Lab, last: u8) -> Ipv4Addr {
    let [a, b, c, _] = lab.record().subnet.network().octets();
    Ipv4Addr::new(a, b, c, last)
}

/// Returns a node's address and state from `node ls`.
fn address_and_state(at: &Node<'_>, name: &str) -> Result<(String, String)> {
    let rows = at.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    let text = |row: &Value, pointer: &str| {
        let value = row.pointer(pointer).and_then(Value::as_str);
        value.unwrap_or_default().to_owned()
    };
    let row = rows
        .iter()
        .find(|row| text(row, "/description/hostname") == name)
        .with_context(|| format!("no {name} in {rows:?}"))?;
    Ok((text(row, "/addr"), text(row, "/status/state")))
}

fn wait_until_at(manager: &Node<'_>, name: &str, addr: Ipv4Addr) -> Result<()> {
    wait_for(format!("{name} is ready at {addr}"), LIMIT, || {
        Ok(address_and_state(manager, name)? == (addr.to_string(), "ready".into()))
    })
}

/// Returns the pid of a service's only task.
fn pid(at: &Node<'_>, service: &str) -> Result<i64> {
    let rows = at.run_json(["clusterctl", "service", "ps", service, "--format", "json"])?;
    let rows = rows.as_array().context("no list")?;
    ensure!(rows.len() == 1, "{service} should have one task: {rows:?}");
    rows[0]
        .pointer("/status/pid")
        .and_then(Value::as_i64)
        .context("no pid")
}

fn deploy(lab: &Lab, stack: &str) -> Result<()> {
    let archive = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    lab.node(1)
        .run_ok(["sh", "-c", deploy, "sh", stack])
        .map(drop)
}

/// Returns whether a service's container can fetch a page from another service by its name.
fn reaches(at: &Node<'_>, from: &str, to: &str) -> Result<bool> {
    let fetch = ["timeout", "3", "wget", "-q", "-O", "-", to];
    let words = [&["clusterctl", "exec", from][..], &fetch].concat();
    Ok(at.run(words)?.stdout.contains("here"))
}

fn wait_until_connected(at: &Node<'_>) -> Result<()> {
    for (from, to) in [("s_a", "http://b/"), ("s_b", "http://a/")] {
        wait_for(format!("{from} reaches {to}"), LIMIT, || {
            reaches(at, from, to)
        })?;
    }
    Ok(())
}

/// Waits until the published port responds at this address.
fn wait_until_published(from: &Node<'_>, addr: Ipv4Addr) -> Result<()> {
    let url = format!("http://{addr}:8080/");
    wait_for(format!("{url} responds"), LIMIT, || {
        let page = from.run(["curl", "-s", "-m", "3", &url])?;
        Ok(page.stdout.contains("here"))
    })
}

/// Returns a Compose file with a web server on each of the two nodes.
fn pages(first: &str, second: &str) -> String {
    let page = |name: &str, node: &str| {
        format!(
            "
  {name}:
    image: busybox:1
    command: sh -c 'mkdir /www; echo here > /www/index.html; exec httpd -f -p 80 -h /www'
    networks: [n]
    ports: [{{target: 80, published: 8080, mode: host}}]
    deploy: {{placement: {{constraints: [node.hostname=={node}]}}}}"
        )
    };
    format!(
        "services:{}{}\nnetworks: {{n: {{}}}}\n",
        page("a", first),
        page("b", second)
    )
}

fn on_a_lab(nodes: usize, managers: usize, scenario: fn(&Lab) -> Result<()>) {
    let lab = Lab::builder()
        .nodes(nodes)
        .managers(managers)
        .up()
        .expect("a lab");
    lab.passes(scenario(&lab));
}

fn a_worker_moves(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    // A loaded machine may delay heartbeats. This test is not about nodes that are down.
    manager.run_ok(["clusterctl", "cluster", "update", "--dead-after", "30s"])?;
    deploy(lab, &pages("node1", "node2"))?;
    wait_until_connected(&manager)?;
    wait_until_published(&manager, worker.address())?;
    let before = pid(&manager, "s_b")?;

    // Change the address while clusterd is stopped, as DHCP may do during a reboot. The containers keep running.
    worker.stop()?;
    change_address(lab, &worker, unused(lab, 111))?;
    worker.start()?;
    wait_until_at(&manager, "node2", unused(lab, 111))?;
    wait_until_connected(&manager)?;
    wait_until_published(&manager, unused(lab, 111))?;

    // Change the address while clusterd runs.
    change_address(lab, &worker, unused(lab, 112))?;
    wait_until_at(&manager, "node2", unused(lab, 112))?;
    wait_until_connected(&manager)?;
    wait_until_published(&manager, unused(lab, 112))?;
    assert_eq!(pid(&manager, "s_b")?, before, "the container was restarted");

    // Without an address, the node waits, reports it, and continues when it gets one.
    worker.stop()?;
    worker.run_ok(["ip", "addr", "flush", "dev", "eth0"])?;
    worker.start()?;
    wait_for("status reports the missing address", LIMIT, || {
        let status = worker.run(["clusterctl", "status"])?;
        Ok(status.stderr.contains("is gone, and it has no other"))
    })?;
    change_address(lab, &worker, unused(lab, 113))?;
    wait_until_at(&manager, "node2", unused(lab, 113))?;
    wait_until_connected(&manager)?;
    let log = worker.log_tail(1_000);
    ensure!(
        !log.contains("File exists"),
        "a network was created again before the old one was removed"
    );
    Ok(())
}

fn managers_move(lab: &Lab) -> Result<()> {
    let (first, second, third) = (lab.node(1), lab.node(2), lab.node(3));
    first.run_ok(["clusterctl", "cluster", "update", "--dead-after", "30s"])?;
    deploy(lab, &pages("node1", "node3"))?;
    wait_until_connected(&second)?;
    third.stop()?;
    change_address(lab, &third, unused(lab, 121))?;
    third.start()?;
    wait_until_at(&second, "node3", unused(lab, 121))?;
    // Change the leader's address while clusterd runs.
    change_address(lab, &first, unused(lab, 122))?;
    wait_until_at(&second, "node1", unused(lab, 122))?;
    wait_for(
        "all managers are reachable at their new addresses",
        LIMIT,
        || {
            let status = second.run_json(["clusterctl", "status", "--format", "json"])?;
            let managers = status["managers"].as_array().context("no managers")?;
            let at: Vec<_> = managers
                .iter()
                .filter(|manager| manager["reachable"] == true)
                .map(|manager| manager["addr"].as_str().unwrap_or_default())
                .collect();
            let expected = [unused(lab, 121), unused(lab, 122), second.address()];
            Ok(expected
                .iter()
                .all(|addr| at.contains(&format!("{addr}:2377").as_str())))
        },
    )?;
    third.run_ok(["clusterctl", "network", "create", "after"])?;
    wait_until_connected(&second)
}

#[test]
fn managers_keep_their_role_after_a_change_of_address() {
    on_a_lab(3, 3, managers_move);
}

fn the_only_manager_moves(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    deploy(lab, &pages("node1", "node2"))?;
    wait_until_connected(&manager)?;
    worker.stop()?;
    manager.stop()?;
    change_address(lab, &manager, unused(lab, 131))?;
    manager.start()?;
    wait_until_at(&manager, "node1", unused(lab, 131))?;
    // The worker has only the manager's old address.
    worker.start()?;
    wait_until_at(&manager, "node2", worker.address())?;
    wait_until_connected(&manager)?;

    // Both addresses change: the nodes can't find each other until the user sets the manager's address.
    worker.stop()?;
    manager.stop()?;
    change_address(lab, &manager, unused(lab, 132))?;
    change_address(lab, &worker, unused(lab, 133))?;
    manager.start()?;
    worker.start()?;
    wait_for("status contains the command to run", LIMIT, || {
        let status = worker.run(["clusterctl", "status"])?;
        Ok(status
            .stderr
            .contains("clusterctl node update self --manager"))
    })?;
    let manager_addr = unused(lab, 132).to_string();
    worker.run_ok([
        "clusterctl",
        "node",
        "update",
        "--manager",
        &manager_addr,
        "self",
    ])?;
    wait_until_at(&manager, "node2", unused(lab, 133))?;
    wait_until_connected(&manager)
}

#[test]
fn a_single_manager_and_its_worker_reconnect_after_a_change_of_address() {
    on_a_lab(2, 1, the_only_manager_moves);
}

fn addresses_are_set_by_the_user(lab: &Lab) -> Result<()> {
    let (manager, worker) = (lab.node(1), lab.node(2));
    deploy(lab, &pages("node1", "node2"))?;
    let update = |at: &Node<'_>, addr: &str, name: &str| {
        at.run(["clusterctl", "node", "update", "--addr", addr, name])
    };
    let (own, more) = (manager.address().to_string(), unused(lab, 141).to_string());
    for (at, addr, name, why) in [
        (&manager, "nonsense", "node2", "not an IPv4 address"),
        (&manager, "0.0.0.0", "node2", "stands for any address"),
        (&manager, own.as_str(), "node2", "node node1 is at"),
        (
            &manager,
            more.as_str(),
            "node2",
            "is not this machine's; it has",
        ),
        (
            &manager,
            more.as_str(),
            "self",
            "is not this machine's; it has",
        ),
        (&worker, "nonsense", "self", "not an IPv4 address"),
        (&worker, own.as_str(), "self", "two nodes can't have one"),
        (&manager, more.as_str(), "nobody", "nobody"),
    ] {
        let refused = update(at, addr, name)?;
        ensure!(!refused.status.success(), "{addr} was accepted for {name}");
        ensure!(refused.stderr.contains(why), "{addr}: {}", refused.stderr);
    }
    for (node, last) in [(&worker, 141), (&manager, 142)] {
        let prefix = lab.record().subnet.prefix_len();
        let addr = format!("{}/{prefix}", unused(lab, last));
        node.run_ok(["ip", "addr", "add", &addr, "dev", "eth0"])?;
    }
    update(&manager, &more, "node2")?.checked()?;
    wait_until_at(&manager, "node2", unused(lab, 141))?;
    update(&manager, &unused(lab, 142).to_string(), "self")?.checked()?;
    wait_until_at(&manager, "node1", unused(lab, 142))?;
    wait_until_connected(&manager)?;
    // The node keeps the configured address, although it still has the earlier one.
    worker.stop()?;
    worker.start()?;
    wait_until_at(&manager, "node2", unused(lab, 141))
}

#[test]
fn a_node_uses_the_address_that_the_user_sets() {
    on_a_lab(2, 1, addresses_are_set_by_the_user);
}

#[test]
fn a_worker_is_reachable_after_a_change_of_address() {
    on_a_lab(2, 1, a_worker_moves);
}

#[test]
fn nodes_follow_a_new_port_of_their_listen_address() {
    let lab = Lab::builder().nodes(3).managers(3).up().expect("a lab");
    let scenario = || {
        let mut daemons = Vec::new();
        for (number, other) in [(3, 1), (1, 2), (2, 3)] {
            let (node, other) = (
                lab.node(number),
                cluster_tests::shell::Shell(lab.node(other)),
            );
            node.stop()?;
            let command = node.command(["clusterd", "--listen-addr", "0.0.0.0:2400"])?;
            daemons.push(cluster_tests::server::Server::start(
                command,
                &node.log_path()?,
            )?);
            other.prints_soon(
                &format!("c node inspect node{number} | tr -d ' '"),
                "\"port\":2400",
            )?;
            other.prints_soon(
                &format!("c image ls --node node{number} && c node ls | grep -cw reachable"),
                "2",
            )?;
        }
        lab.wait_ready()
    };
    lab.passes(scenario());
}
