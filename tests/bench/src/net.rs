//! Measures TCP throughput between network namespaces, and creates a plain VXLAN as the reference for overlays.

use std::{
    fs,
    io::Read,
    os::unix::process::CommandExt,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use nix::sched::{CloneFlags, setns};
use serde_json::Value;

use cluster_tests::{Lab, run, wait_for};

/// Duration of one measurement, in seconds.
const SECONDS: u32 = 3;
const PORT: u16 = 5201;

/// Makes a command run in the network namespace of a process.
pub fn in_network_of(command: &mut Command, pid: i32) -> Result<&mut Command> {
    let path = format!("/proc/{pid}/ns/net");
    let namespace = fs::File::open(&path).with_context(|| format!("cannot open {path}"))?;
    // SAFETY: setns is one system call on a descriptor opened before; nothing is allocated or locked
    // between fork and exec.
    unsafe {
        command.pre_exec(move || {
            setns(&namespace, CloneFlags::CLONE_NEWNET).map_err(std::io::Error::from)
        });
    }
    Ok(command)
}

/// Returns the throughput in Gbit/s, at the receiver, of one TCP stream from the client's network namespace to an
/// address in the server's.
pub fn throughput_gbit(client_pid: i32, server_pid: i32, address: &str) -> Result<f64> {
    let mut server = Command::new("iperf3");
    server
        .args(["-s", "-1", "-p", &PORT.to_string()])
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut server = in_network_of(&mut server, server_pid)?
        .spawn()
        .context("cannot run iperf3: install it with `tests/setup/deps bench`")?;
    let measure = || -> Result<f64> {
        wait_for("iperf3 listens", Duration::from_secs(10), || {
            Ok(listens(server_pid))
        })?;
        let mut client = Command::new("iperf3");
        client.args([
            "-c",
            address,
            "-p",
            &PORT.to_string(),
            "-t",
            &SECONDS.to_string(),
            "-J",
        ]);
        let limit = Duration::from_secs(u64::from(SECONDS) + 20);
        let output =
            run::with_timeout(in_network_of(&mut client, client_pid)?, b"", limit)?.checked()?;
        let json: Value = serde_json::from_str(&output.stdout)?;
        let bits = json
            .pointer("/end/sum_received/bits_per_second")
            .and_then(Value::as_f64)
            .filter(|bits| *bits > 0.0);
        Ok(bits.with_context(|| format!("iperf3 printed no throughput: {}", output.stdout))? / 1e9)
    };
    let measured = measure();
    let ended = measured.is_ok()
        && wait_for("iperf3 ends", Duration::from_secs(5), || {
            Ok(server.try_wait()?.is_some())
        })
        .is_ok();
    if !ended {
        server.kill()?;
    }
    server.wait()?;
    let mut stderr = String::new();
    if let Some(mut pipe) = server.stderr.take() {
        pipe.read_to_string(&mut stderr)?;
    }
    measured.with_context(|| format!("from the network of {client_pid} to {address}: {stderr}"))
}

/// Returns whether a program listens on the port in a process's network namespace.
fn listens(pid: i32) -> bool {
    let port = format!(":{PORT:04X}");
    ["tcp", "tcp6"].iter().any(|kind| {
        let text = fs::read_to_string(format!("/proc/{pid}/net/{kind}")).unwrap_or_default();
        text.lines().any(|line| {
            let mut words = line.split_ascii_whitespace().skip(1);
            words.next().is_some_and(|local| local.ends_with(&port)) && words.nth(1) == Some("0A")
        })
    })
}

/// A VXLAN between node1 and node2, created with `ip`. Each node has a namespace with a bridge and the VXLAN port, and
/// another one with the end of a veth pair, like a container.
pub struct ManualVxlan {
    pids: [i32; 2],
    holders: Vec<std::process::Child>,
}

impl ManualVxlan {
    /// Address in the second node's namespace.
    pub const SERVER: &'static str = "10.250.0.2";

    /// Creates the VXLAN.
    pub fn create(lab: &Lab) -> Result<Self> {
        let mut vxlan = Self {
            pids: [0; 2],
            holders: vec![],
        };
        for number in [1, 2] {
            let (node, peer) = (lab.node(number), lab.node(3 - number));
            // Uses another port than both systems, and a separate bridge, so that it doesn't affect them.
            let script = format!(
                "set -e
                ip netns add handbr; ip netns add hand
                ip link add hvx mtu 1450 type vxlan id 4242 dstport 4790 local {own} dev eth0 nolearning
                ip link set hvx netns handbr
                ip -n handbr link add br0 mtu 1450 type bridge
                ip -n handbr link set hvx master br0
                ip -n handbr link add v0 mtu 1450 type veth peer name eth0 mtu 1450 netns hand
                ip -n handbr link set v0 master br0
                for l in hvx br0 v0; do ip -n handbr link set $l up; done
                ip netns exec handbr bridge fdb append 00:00:00:00:00:00 dev hvx dst {peer}
                ip -n hand addr add 10.250.0.{number}/24 dev eth0
                ip -n hand link set lo up; ip -n hand link set eth0 up",
                own = node.address(),
                peer = peer.address(),
            );
            node.run_ok(["sh", "-c", &script])?;
            // A process in the namespace, whose pid identifies it.
            let mut holder =
                node.command(["nsenter", "--net=/run/netns/hand", "sleep", "1000000"])?;
            let holder = holder.stdin(Stdio::null()).spawn()?;
            let pid = i32::try_from(holder.id())?;
            let outside = cluster_tests::procfs::namespace(node.holder_pid()?, "net");
            vxlan.holders.push(holder);
            vxlan.pids[number - 1] = pid;
            wait_for("nsenter is inside", Duration::from_secs(10), || {
                let own =
                    cluster_tests::procfs::namespace(i32::try_from(std::process::id())?, "net");
                let now = cluster_tests::procfs::namespace(pid, "net");
                Ok(now.is_some() && now != outside && now != own)
            })?;
        }
        if vxlan.holders.len() != 2 {
            bail!("the manual VXLAN is incomplete");
        }
        Ok(vxlan)
    }

    /// Returns the pid of a process in the second node's namespace.
    pub fn server_pid(&self) -> i32 {
        self.pids[1]
    }

    /// Returns the throughput of one TCP stream across the VXLAN in Gbit/s.
    pub fn throughput_gbit(&self) -> Result<f64> {
        throughput_gbit(self.pids[0], self.pids[1], Self::SERVER)
    }
}

impl Drop for ManualVxlan {
    fn drop(&mut self) {
        for holder in &mut self.holders {
            let _ = holder.kill();
            let _ = holder.wait();
        }
    }
}
