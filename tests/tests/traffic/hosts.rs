//! Machines as providers rent them out: with two interfaces, small MTUs, NAT, firewalls and neighbours.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Lab, Node, paths, wait_for};
use std::net::Ipv4Addr;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

/// A web server on node2, with a port for all and one for the nodes themselves, and a client on node1.
const STACK: &str = "
services:
  web:
    image: busybox:1
    command: sh -c 'mkdir /www; echo here > /www/index.html; exec httpd -f -p 80 -h /www'
    ports: ['8080:80', '127.0.0.1:8081:80']
    deploy: {placement: {constraints: [node.hostname==node2]}}
  client:
    image: busybox:1
    command: sleep 100000
    deploy: {placement: {constraints: [node.hostname==node1]}}
";

fn sh(node: &Node<'_>, script: &str) -> Result<String> {
    node.run_ok(["sh", "-ec", script])
}

fn deploy(lab: &Lab) -> Result<()> {
    let archive = paths::image("busybox")?.display().to_string();
    for node in lab.nodes() {
        node.run_ok(["clusterctl", "image", "load", "-i", &archive])?;
    }
    let deploy = r#"printf "%s" "$1" | clusterctl deploy -c - s"#;
    lab.node(1).run_ok(["sh", "-c", deploy, "sh", STACK])?;
    wait_until_connected(lab)
}

/// Runs a script in the task of a service.
fn inside(lab: &Lab, service: &str, script: &str) -> Result<String> {
    let words = ["clusterctl", "exec", service, "sh", "-ec", script];
    lab.node(1).run_ok(words)
}

fn wait_until_connected(lab: &Lab) -> Result<()> {
    wait_for("the client reaches the web server", LIMIT, || {
        Ok(inside(lab, "s_client", "timeout 3 wget -qO- http://web/")?.contains("here"))
    })
}

fn fetches(from: &Node<'_>, addr: Ipv4Addr, port: u16) -> Result<bool> {
    let url = format!("http://{addr}:{port}/");
    let page = from.run(["curl", "--noproxy", "*", "-s", "-m", "2", &url])?;
    Ok(page.stdout.contains("here"))
}

fn wait_until_published(from: &Node<'_>, addr: Ipv4Addr, port: u16) -> Result<()> {
    wait_for(format!("{addr}:{port} responds"), LIMIT, || {
        fetches(from, addr, port)
    })
}

/// Waits until the warnings of `status` are one for each of these texts.
fn wait_for_warnings(lab: &Lab, texts: &[&str]) -> Result<()> {
    wait_for(format!("status warns of {texts:?}"), LIMIT, || {
        let status = lab
            .node(1)
            .run_json(["clusterctl", "status", "--format", "json"])?;
        let all = status["warnings"].as_array().context("no warnings")?;
        let all = all.iter().filter_map(|warning| warning.as_str());
        // The machine's disk is not the subject.
        let all: Vec<&str> = all.filter(|text| !text.contains("disk")).collect();
        let has = |text: &&str| all.iter().any(|warning| warning.contains(text));
        ensure!(
            all.len() == texts.len() && texts.iter().all(has),
            "{all:#?}"
        );
        Ok(true)
    })
}

/// Adds node2 to node1's cluster and returns the output.
fn join(lab: &Lab, options: &str) -> Result<String> {
    let token = sh(&lab.node(1), "clusterctl join-token -q worker")?;
    let (token, manager) = (token.trim(), lab.node(1).cluster_address());
    let command = format!("clusterctl join --token {token} {options} {manager}");
    sh(&lab.node(2), &command)
}

fn private_network(lab: &Lab) -> Result<()> {
    let (first, second) = (lab.node(1), lab.node(2));
    let options = "--advertise-addr eth1 --gateway-pool 172.20.0.0/24 --dead-after 30s";
    sh(&first, &format!("clusterctl init {options}"))?;
    let joined = join(lab, "")?;
    let private = second.cluster_address();
    ensure!(joined.contains(&format!("at {private}.")), "{joined}");
    // The cluster needs nothing of the public network.
    second.drop_packets_from(&[first.address()])?;
    deploy(lab)?;

    for service in ["s_client", "s_web"] {
        let links = inside(lab, service, "ip addr show eth0; ip route")?;
        for part in ["inet 10.255.", "default via 172.20.0.1 dev eth0"] {
            ensure!(links.contains(part), "{service} lacks {part}: {links}");
        }
    }
    inside(lab, "s_client", "ping -c 1 -W 20 -s 1400 tasks.web")?;
    wait_for_warnings(lab, &[&format!("MTU of node2 ({private}) is 1280")])?;

    // A node reports a new MTU while it runs.
    sh(&first, "ip link set eth1 mtu 1280")?;
    wait_for_warnings(lab, &[])
}

#[test]
#[ignore = "long: make test-long"]
fn a_cluster_stays_in_its_private_network_and_uses_the_smallest_mtu() {
    let options = Lab::builder().init(false).second_interface();
    let lab = options.mtu(2, 1_280).up().expect("a lab");
    lab.passes(private_network(&lab));
}

fn behind_nat(lab: &Lab) -> Result<()> {
    let (first, second, outside) = (lab.node(1), lab.node(2), lab.neighbour()?);
    let init = format!("init --dead-after 30s --advertise-addr {}", first.address());
    let created = sh(&first, &format!("clusterctl {init}"))?;
    ensure!(created.contains("translate it to 172.31.1.10"), "{created}");
    let own = format!("--advertise-addr {}", second.address());
    join(lab, &format!("{own} --gateway-pool 172.21.0.0/24"))?;
    deploy(lab)?;
    let link = inside(lab, "s_web", "ip route")?;
    ensure!(link.contains("default via 172.21.0.1"), "{link}");
    wait_until_published(&outside, first.address(), 8080)?;

    // Each node remembers both of its addresses.
    for node in lab.nodes() {
        node.stop()?;
        node.start()?;
    }
    lab.wait_ready()?;
    wait_until_connected(lab)?;
    wait_until_published(&outside, first.address(), 8080)?;
    wait_for_warnings(lab, &[])
}

#[test]
fn nodes_behind_nat_run_networks_and_published_ports() {
    let options = Lab::builder().init(false).neighbour();
    let lab = options.nat(1).nat(2).up().expect("a lab");
    lab.passes(behind_nat(&lab));
}

fn firewalls(lab: &Lab) -> Result<()> {
    let (first, second) = (lab.node(1), lab.node(2));
    sh(&first, "docker swarm init --data-path-port 7789")?;
    sh(&first, "clusterctl cluster update --dead-after 30s")?;
    let port = sh(&first, "docker info -f '{{.Swarm.Cluster.DataPathPort}}'")?;
    ensure!(port.trim() == "7789", "{port}");
    let drop_on = |node: &Node<'_>, packets: &str| {
        let chain = format!("chain in {{ type filter hook input priority 0; {packets} drop; }}");
        node.run_ok(["nft", &format!("table ip firewall {{ {chain}; }}")])
    };
    drop_on(&first, "udp dport 7789 ip length > 1400")?;
    drop_on(&second, "udp dport 7789")?;
    join(lab, "")?;
    let name = |node: &Node<'_>| format!("{} ({})", node.name(), node.address());
    let (one, two) = (name(&first), name(&second));
    let closed = format!("packets from {one} don't reach {two} on 7789/udp");
    let narrow = format!("packets of 1500 bytes from {two} don't reach {one} on 7789/udp");
    wait_for_warnings(lab, &[&closed, &narrow])?;

    for node in lab.nodes() {
        node.run_ok(["nft", "delete table ip firewall"])?;
    }
    wait_for_warnings(lab, &[])?;

    // A daemon that has restarted keeps the port, and receives probes again.
    second.kill()?;
    second.start()?;
    deploy(lab)?;
    drop_on(&second, "udp dport 7789")?;
    wait_for_warnings(lab, &[&closed])?;
    let ports = sh(&second, "ss -Hlun | awk '{print $4}'")?;
    ensure!(
        ports.contains(":7789") && !ports.contains(":4789"),
        "{ports}"
    );
    Ok(())
}

#[test]
fn status_names_the_nodes_between_which_the_data_path_is_blocked() {
    let lab = Lab::builder().init(false).up().expect("a lab");
    lab.passes(firewalls(&lab));
}

fn neighbour(lab: &Lab) -> Result<()> {
    let (first, second, neighbour) = (lab.node(1), lab.node(2), lab.neighbour()?);
    let (router, behind) = (first.address(), second.cluster_address());
    sh(&neighbour, &format!("ip route add {behind} via {router}"))?;
    let back = format!("{} via {}", neighbour.address(), first.cluster_address());
    sh(&second, &format!("ip route add {back}"))?;
    let ping = format!("busybox ping -c 1 -W 2 {behind}");
    // The routes work while node1 is a router.
    sh(&first, "echo 1 > /proc/sys/net/ipv4/ip_forward")?;
    wait_for(
        "node1 forwards",
        LIMIT,
        || Ok(sh(&neighbour, &ping).is_ok()),
    )?;
    for node in lab.nodes() {
        sh(&node, "echo 0 > /proc/sys/net/ipv4/ip_forward")?;
        node.start()?;
    }
    lab.create_cluster()?;
    deploy(lab)?;
    let loopback = format!(
        "ip addr del 127.0.0.1/8 dev lo; echo 1 > /proc/sys/net/ipv4/conf/eth0/route_localnet
        ip route add 127.0.0.1 via {router}"
    );
    sh(&neighbour, &loopback)?;
    for is_restarted in [false, true] {
        if is_restarted {
            first.stop()?;
            first.start()?;
        }
        wait_until_published(&neighbour, router, 8080)?;
        wait_until_published(&first, Ipv4Addr::LOCALHOST, 8081)?;
        ensure!(
            !fetches(&neighbour, Ipv4Addr::LOCALHOST, 8081)?,
            "the neighbour reaches a port on 127.0.0.1"
        );
        ensure!(
            sh(&neighbour, &ping).is_err(),
            "the neighbour reaches the private network through node1"
        );
    }
    Ok(())
}

#[test]
fn a_neighbour_reaches_neither_loopback_ports_nor_the_private_network() {
    let options = Lab::builder().start(false).second_interface();
    let lab = options.neighbour().up().expect("a lab");
    lab.passes(neighbour(&lab));
}
