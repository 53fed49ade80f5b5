//! A cluster inside the user's WireGuard network, in which two nodes accept no connection and the third relays.

use anyhow::Result;
use cluster_tests::shell::{LIMIT, Shell};
use cluster_tests::{Lab, paths, server::Server, wait_for};

fn connect(lab: &Lab) -> Result<Vec<Server>> {
    let (mut servers, mut keys) = (Vec::new(), Vec::new());
    for (node, number) in lab.nodes().zip(1..) {
        let log = lab.record().dir()?.join(format!("wireguard{number}.log"));
        servers.push(Server::start(
            node.command(["wireguard-go", "-f", "wg0"])?,
            &log,
        )?);
        // `wg` would delete a control socket that exists but doesn't listen yet.
        wait_for("the tunnel's control socket listens", LIMIT, || {
            let sockets = Shell(node).ok("ss --unix state listening")?;
            Ok(sockets.contains("wireguard/wg0.sock"))
        })?;
        keys.push(Shell(node).ok(&format!(
            "umask 077; wg genkey >key; wg set wg0 private-key key listen-port 51820
            ip addr add 100.64.0.{number}/24 dev wg0; ip link set wg0 up; wg pubkey <key"
        ))?);
    }
    for number in [2, 3] {
        Shell(lab.node(1)).ok(&format!(
            "wg set wg0 peer {} allowed-ips 100.64.0.{number}",
            keys[number - 1]
        ))?;
        Shell(lab.node(number)).ok(&format!(
            "nft 'table ip closed {{ chain in {{ type filter hook input priority 0; iifname eth0 ct state new drop; }}; }}'
            wg set wg0 peer {} allowed-ips 100.64.0.0/24 endpoint {}:51820 persistent-keepalive 5",
            keys[0],
            lab.node(1).address()
        ))?;
    }
    Ok(servers)
}

#[test]
fn nodes_that_accept_no_connection_reach_each_other_through_a_third() {
    let lab = Lab::builder().nodes(3).init(false).up().expect("a lab");
    let scenario = || {
        let (_tunnels, hub) = (connect(&lab)?, Shell(lab.node(1)));
        hub.ok(&format!(
            "c init --advertise-addr wg0; c image load -i '{}'",
            paths::image("busybox")?.display()
        ))?;
        let token = hub.ok("c join-token -q worker")?;
        for number in [2, 3] {
            Shell(lab.node(number)).ok(&format!("c join --token {token} 100.64.0.1"))?;
        }
        hub.deploy(
            "services:
  web:
    <<: *idle
    command: sh -c 'mkdir /w; head -c 1000000 /dev/zero >/w/index.html; exec httpd -f -h /w'
    deploy: {placement: {constraints: [node.hostname==node2]}}
  client: {<<: *idle, deploy: {placement: {constraints: [node.hostname==node3]}}}",
        )?;
        hub.prints_soon("c exec s_client timeout 5 wget -qO- web | wc -c", "1000000")?;
        hub.prints("c doctor", "no faults")
    };
    lab.passes(scenario());
}
