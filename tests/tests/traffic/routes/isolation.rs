//! Checks that the proxy gives no access to keys, to the node or to other networks.

use super::next_proxy;
use anyhow::{Context, Result, ensure};
use cluster_tests::shell::{Shell, contains};
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Prints True if the writable memory of a process (first argument) contains a text (second argument).
const SEARCH: &str = r#"
import sys
pid, text = sys.argv[1], sys.argv[2].encode()
def contains(line):
    start, end = (int(bound, 16) for bound in line.split()[0].split("-"))
    try:
        with open(f"/proc/{pid}/mem", "rb") as memory:
            memory.seek(start)
            return text in memory.read(end - start)
    except OSError:  # The mapping has ended meanwhile.
        return False
print(any(contains(line) for line in open(f"/proc/{pid}/maps").readlines() if " rw" in line))"#;

/// Returns whether the memory of the node's clusterd contains a text.
pub fn daemon_holds(node: Shell<'_>, text: &str) -> Result<bool> {
    let pid = node.0.clusterd()?.context("no daemon")?.pid.to_string();
    let found = node.0.run_ok(["python3", "-c", SEARCH, &pid, text])?;
    Ok(found.trim() == "True")
}

/// Returns the files of the node's state folder and log that contain a text. Mounts in that folder don't count.
pub fn files_with(node: Shell<'_>, text: &str) -> Result<String> {
    let log = node.0.log_path()?.display().to_string();
    node.ok(&format!(
        "find /var/lib/clusterd '{log}' -xdev -type f -exec grep -slF -e '{text}' {{}} + | sort"
    ))
}

pub fn proxy_has_no_privileges(node: Shell<'_>) -> Result<()> {
    let pid = next_proxy(node, None)?.pid;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        // A thread may have ended meanwhile.
        let Ok(status) = std::fs::read_to_string(thread?.path().join("status")) else {
            continue;
        };
        let expected = [
            "Uid:\t65534\t65534\t65534\t65534",
            "Gid:\t65534\t65534\t65534\t65534",
            "CapPrm:\t0000000000000000",
            "NoNewPrivs:\t1",
        ];
        contains(&status, &expected)?;
    }
    Ok(())
}

/// The network namespace of a process on a node.
#[derive(Clone, Copy)]
struct Inside<'a>(Shell<'a>, i32);

impl<'a> Inside<'a> {
    fn task(manager: Shell<'a>, service: &str) -> Result<Self> {
        let filter = r#"[.[] | select(.status.state == "running")][0].status.pid"#;
        let script = format!("c service ps --format json {service} | jq '{filter}'");
        Ok(Self(manager, manager.ok(&script)?.parse()?))
    }

    fn script(self, command: &str) -> String {
        format!("nsenter -t {} -n {command}", self.1)
    }

    fn ok(self, command: &str) -> Result<String> {
        self.0.ok(&self.script(command))
    }

    fn address_in(self, subnet: Ipv4Net) -> Result<Ipv4Addr> {
        let show = format!("ip -j addr show to {subnet} | jq -r '.[].addr_info[].local // empty'");
        let address = self.ok(&show)?.parse();
        address.with_context(|| format!("process {} has no address in {subnet}", self.1))
    }

    fn reaches(self, address: Ipv4Addr, port: u16) -> Result<bool> {
        let curl = format!("curl -s --noproxy '*' --connect-timeout 1 http://{address}:{port}/");
        Ok(self.0.run(&self.script(&curl))?.success())
    }
}

/// Tasks of `s_web` and `s_api` don't reach each other, even if both use the proxy of `node` as their router.
pub fn proxy_joins_no_networks(manager: Shell<'_>, node: Shell<'_>) -> Result<()> {
    let subnet = |name: &str| -> Result<Ipv4Net> {
        let filter = r#"[.. | .subnet? | strings][0]"#;
        let script = format!("c network inspect {name} | jq -r '{filter}'");
        Ok(manager.ok(&script)?.parse()?)
    };
    let (front, back) = (subnet("s_front")?, subnet("s_back")?);
    let proxy = Inside(node, next_proxy(node, None)?.pid);
    let web = Inside::task(manager, "s_web")?;
    let api = Inside::task(manager, "s_api")?;
    let (to_back, to_front) = (proxy.address_in(front)?, proxy.address_in(back)?);
    web.ok(&format!("ip route add {back} via {to_back}"))?;
    api.ok(&format!("ip route add {front} via {to_front}"))?;

    let (in_front, in_back) = (web.address_in(front)?, api.address_in(back)?);
    ensure!(proxy.reaches(in_front, 8000)? && proxy.reaches(in_back, 8000)?);
    ensure!(!web.reaches(in_back, 8000)?, "the proxy forwards packets");
    ensure!(!web.reaches(to_back, 80)?, "the proxy listens on a network");
    Ok(())
}
