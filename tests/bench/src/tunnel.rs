//! A tunnel of wireguard-go between node1 and node2, as the peer of encrypted networks. It ends with the lab.

use anyhow::{Result, ensure};
use cluster_tests::{Lab, paths};

use super::net;
use super::volumes::sh;

/// Starts the end of node `$own`. The MTUs equal those of the cluster's links.
const START: &str = r#"
WG_PROCESS_FOREGROUND=1 "$program" wgpeer >wireguard-$own.log 2>&1 </dev/null &
# `wg` would delete a control socket that exists but is not listening yet.
until ss --unix state listening | grep -q wireguard/wgpeer.sock; do kill -0 $!; sleep 0.1; done
wg set wgpeer listen-port 51821 private-key key-$own \
    peer "$(wg pubkey <key-$other)" endpoint $endpoint:51821 allowed-ips 10.251.0.$other/32
ip address add 10.251.0.$own/24 dev wgpeer
ip link set wgpeer mtu 1440 up
ip link add vxpeer mtu 1390 up type vxlan id 4243 dstport 4791 local 10.251.0.$own remote 10.251.0.$other
ip address add 10.252.0.$own/24 dev vxpeer"#;

pub struct WireguardGo<'a>(&'a Lab);

impl<'a> WireguardGo<'a> {
    /// Starts both ends, and prints the program's version.
    pub fn start(lab: &'a Lab) -> Result<Self> {
        let program = paths::bin_dir()?.with_file_name("peers/bin/wireguard-go");
        ensure!(
            program.exists(),
            "{} is missing: run `tests/setup/wireguard-peer`",
            program.display()
        );
        let program = program.display();
        let version = sh(lab, lab.node(1), &format!("'{program}' --version"))?;
        println!("{}", serde_json::json!({"peer": version.lines().next()}));

        sh(
            lab,
            lab.node(1),
            "umask 077; wg genkey >key-1; wg genkey >key-2",
        )?;
        for (own, other) in [(1, 2), (2, 1)] {
            let endpoint = lab.node(other).address();
            let variables =
                format!("program='{program}' own={own} other={other} endpoint={endpoint}");
            sh(lab, lab.node(own), &format!("{variables}{START}"))?;
        }
        Ok(Self(lab))
    }

    /// Returns the throughput of one TCP stream through the tunnel in Gbit/s.
    pub fn plain_gbit(&self) -> Result<f64> {
        self.throughput_gbit("10.251.0.2")
    }

    /// Returns the throughput of one TCP stream over a VXLAN in the tunnel in Gbit/s.
    pub fn vxlan_gbit(&self) -> Result<f64> {
        self.throughput_gbit("10.252.0.2")
    }

    fn throughput_gbit(&self, address: &str) -> Result<f64> {
        net::throughput_gbit(
            self.0.node(1).holder_pid()?,
            self.0.node(2).holder_pid()?,
            address,
        )
    }
}
