//! A node of a lab, and the creation of a cluster of all nodes.

use std::{ffi::OsString, process::Command, time::Duration};

use anyhow::{Context, Result, anyhow};
use serde_json::Value;

use super::{
    clock, daemon, enter,
    links::{self, Cut},
    partition, power,
    record::{NodeRecord, Record},
};
use crate::{
    procfs::ProcessId,
    run::{self, Output},
    wait_for,
};

/// Error for users other than root.
pub const ROOT_HINT: &str = "a lab needs root, to create namespaces and links: run it with sudo";

const COMMAND_LIMIT: Duration = Duration::from_secs(120);
const READY_LIMIT: Duration = Duration::from_secs(90);

/// A node of a lab.
#[derive(Clone, Copy, Debug)]
pub struct Node<'a> {
    record: &'a Record,
    node: &'a NodeRecord,
}

impl<'a> Node<'a> {
    /// Returns the node with this name.
    pub fn find(record: &'a Record, name: &str) -> Result<Self> {
        Ok(Self {
            record,
            node: record.node(name)?,
        })
    }

    /// Returns the node's name, such as `node1`.
    #[must_use]
    pub fn name(&self) -> &'a str {
        &self.node.name
    }

    /// Returns the node's address in the lab's subnet: that of eth0, or the outer one of its NAT.
    #[must_use]
    pub fn address(&self) -> std::net::Ipv4Addr {
        self.node.address
    }

    /// Returns the address that the node has in the lab's cluster: that of eth1, if it has one.
    #[must_use]
    pub fn cluster_address(&self) -> std::net::Ipv4Addr {
        self.node.second_address.unwrap_or(self.node.address)
    }

    /// Returns a command that runs in the node, for uses that [`Node::run`] doesn't cover.
    pub fn command<W: Into<OsString>>(
        &self,
        words: impl IntoIterator<Item = W>,
    ) -> Result<Command> {
        let words: Vec<OsString> = words.into_iter().map(Into::into).collect();
        enter::command(self.record, self.name(), &words)
    }

    /// Runs a command in the node, for at most two minutes. A failed command is not an error: see the output's status.
    pub fn run<W: Into<OsString>>(&self, words: impl IntoIterator<Item = W>) -> Result<Output> {
        run::with_timeout(&mut self.command(words)?, b"", COMMAND_LIMIT)
            .with_context(|| format!("on {}", self.name()))
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub fn run_ok<W: Into<OsString>>(&self, words: impl IntoIterator<Item = W>) -> Result<String> {
        let output = self
            .run(words)?
            .checked()
            .with_context(|| format!("on {}", self.name()))?;
        Ok(output.stdout)
    }

    /// Runs a command that must succeed and print JSON.
    pub fn run_json<W: Into<OsString>>(&self, words: impl IntoIterator<Item = W>) -> Result<Value> {
        let output = self
            .run(words)?
            .checked()
            .with_context(|| format!("on {}", self.name()))?;
        serde_json::from_str(&output.stdout).with_context(|| {
            format!(
                "`{}` printed invalid JSON:\n{}",
                output.command, output.stdout
            )
        })
    }

    /// Starts clusterd and waits until its socket accepts connections.
    pub fn start(&self) -> Result<()> {
        daemon::start(self.record, self.name()).map(drop)
    }

    /// Stops clusterd with SIGTERM. Its containers keep running.
    pub fn stop(&self) -> Result<()> {
        daemon::stop(self.record, self.name())
    }

    /// Kills clusterd with SIGKILL. Its containers keep running.
    pub fn kill(&self) -> Result<()> {
        daemon::kill(self.record, self.name())
    }

    /// Stops clusterd and then its containers, as systemd does at a shutdown, and powers the node off.
    pub fn shutdown(&self) -> Result<()> {
        power::shutdown(self.record, self.name())
    }

    /// Kills all processes of the node and drops its `/run`, mounts and network. [`Node::reboot`] boots it again.
    pub fn power_off(&self) -> Result<()> {
        power::off(self.record, self.name())
    }

    /// Powers the node off and boots it with the same disk. Starts clusterd, unless it has never run on the node.
    pub fn reboot(&self) -> Result<()> {
        power::reboot(self.record, self.name())
    }

    /// Powers the node off and gives it an empty file system of its own.
    pub fn replace_disk(&self) -> Result<()> {
        self.power_off()?;
        super::disk::create(&self.record.node_dir(self.name())?)
    }

    /// Disconnects the node from the network.
    pub fn cut(&self, how: Cut) -> Result<()> {
        links::cut(self.record, self.name(), how)
    }

    /// Reconnects the node.
    pub fn heal(&self) -> Result<()> {
        links::heal(self.record, self.name())
    }

    /// Makes the node drop all packets from these addresses, and no others. An empty list ends the partition.
    pub fn drop_packets_from(&self, addresses: &[std::net::Ipv4Addr]) -> Result<()> {
        partition::set(self.record, self.name(), addresses)
    }

    /// Makes this node and another one drop each other's packets. Both still reach all others.
    pub fn cut_from(&self, other: Node<'_>) -> Result<()> {
        self.drop_packets_from(&[other.cluster_address()])?;
        other.drop_packets_from(&[self.cluster_address()])
    }

    /// Delays and loses the packets of the node's `eth0`.
    pub fn set_distance(&self, distance: super::Distance) -> Result<()> {
        super::wire::set(self.record, self.name(), distance)
    }

    /// Sets the offset of clusterd's wall clock; 0 makes it right. The lab must have false clocks.
    pub fn set_clock(&self, offset_ms: i64) -> Result<()> {
        clock::set(self.record, self.name(), offset_ms)
    }

    /// Returns the clusterd process if it runs.
    pub fn clusterd(&self) -> Result<Option<ProcessId>> {
        daemon::running(self.record, self.name())
    }

    /// Returns the path of clusterd's socket on the machine.
    pub fn socket(&self) -> Result<std::path::PathBuf> {
        Ok(format!("/proc/{}/root{}", self.holder_pid()?, daemon::SOCKET).into())
    }

    /// Returns the file with clusterd's output.
    pub fn log_path(&self) -> Result<std::path::PathBuf> {
        daemon::log_path(self.record, self.name())
    }

    /// Returns the last lines of clusterd's log.
    #[must_use]
    pub fn log_tail(&self, lines: usize) -> String {
        daemon::log_tail(self.record, self.name(), lines)
    }

    /// Returns the pid of the process that holds the node's namespaces, for `/proc/PID/ns` and `/proc/PID/root`.
    pub fn holder_pid(&self) -> Result<i32> {
        Ok(self
            .record
            .holder(self.name())?
            .with_context(|| format!("{} has no holder", self.name()))?
            .pid)
    }
}

/// Runs `init` on node1 and `join` on all others, and waits until every node is ready.
pub fn create_cluster(record: &Record, print: &dyn Fn(&str)) -> Result<()> {
    let first = Node::find(record, "node1")?;
    print("node1: clusterctl init --workers open");
    let address = first.cluster_address().to_string();
    let mut init = vec!["clusterctl", "init", "--advertise-addr", &address];
    // Tests load images, run commands and request routes on any node. The first releases have only open workers.
    if first
        .run_ok(["clusterctl", "init", "--help"])?
        .contains("--workers")
    {
        init.extend(["--workers", "open"]);
    }
    first.run_ok(init)?;
    let token = |role: &str| -> Result<String> {
        Ok(first
            .run_ok(["clusterctl", "join-token", role, "-q"])?
            .trim()
            .to_owned())
    };
    let (manager, worker) = (token("manager")?, token("worker")?);
    let target = format!("{}:2377", first.cluster_address());
    for record_of_node in &record.nodes[1..] {
        let node = Node::find(record, &record_of_node.name)?;
        let role = if record_of_node.manager {
            "manager"
        } else {
            "worker"
        };
        print(&format!("{}: clusterctl join (as {role})", node.name()));
        let token = if record_of_node.manager {
            &manager
        } else {
            &worker
        };
        let mut words = vec!["clusterctl", "join", "--token", token, &target];
        let address = node.cluster_address().to_string();
        if record_of_node.inner_subnet.is_some() {
            words.extend(["--advertise-addr", &address]);
        }
        node.run_ok(words)?;
    }
    print("waiting until all nodes are ready");
    wait_ready(record)
}

/// Waits until node1 lists every node as ready.
pub fn wait_ready(record: &Record) -> Result<()> {
    let first = Node::find(record, "node1")?;
    let wanted = record.nodes.len();
    wait_for(format!("{wanted} nodes are ready"), READY_LIMIT, || {
        let list = first.run_json(["clusterctl", "node", "ls", "--format", "json"])?;
        let states = node_states(&list)?;
        let ready = states.iter().filter(|(_, state)| state == "ready").count();
        if ready == wanted {
            return Ok(true);
        }
        Err(anyhow!("{ready} of {wanted} nodes are ready: {states:?}"))
    })
}

/// Returns the hostname and state of each node from the output of `clusterctl node ls --format json`.
pub fn node_states(list: &Value) -> Result<Vec<(String, String)>> {
    let rows = list.as_array().context("`node ls` printed no JSON list")?;
    let text = |row: &Value, pointer: &str| -> Result<String> {
        let found = row.pointer(pointer).and_then(Value::as_str);
        Ok(found
            .with_context(|| format!("a node without {pointer}: {row}"))?
            .to_owned())
    };
    rows.iter()
        .map(|row| {
            Ok((
                text(row, "/description/hostname")?,
                text(row, "/status/state")?,
            ))
        })
        .collect()
}
