//! Shuts a node down, powers it off and boots it again. Nodes share the machine's page cache, so writes that weren't synced survive.

use anyhow::Result;

use super::{
    Node, daemon, down,
    holder::{self, Role},
    links,
    record::{self, Record},
};

/// The units of a node, in the order in which systemd stops them.
const UNITS: [&str; 2] = [
    include_str!("../../../../clusterd/packaging/clusterd.service"),
    include_str!("../../../../clusterd/packaging/clusterd-containers.service"),
];

/// Folder in a node's `PATH` that has a `systemctl` during its shutdown.
pub const SHUTDOWN_BIN: &str = "/run/shutdown-bin";

/// Stops the units as systemd does, while the network is up, and then powers the node off.
pub fn shutdown(record: &Record, node: &str) -> Result<()> {
    let script = format!(
        "mkdir -p {SHUTDOWN_BIN}; cd {SHUTDOWN_BIN}; printf '#!/bin/sh\\necho stopping; exit 1\\n' >systemctl; chmod +x systemctl"
    );
    Node::find(record, node)?.run_ok(["sh", "-c", &script])?;
    for unit in UNITS {
        let commands = unit.lines().filter_map(|l| l.strip_prefix("ExecStop="));
        for command in commands {
            let words = command.trim_start_matches("/usr/local/bin/").split(' ');
            Node::find(record, node)?.run_ok(words)?;
        }
        // The main process gets SIGTERM after the unit's commands. Only the first unit has one.
        daemon::stop(record, node)?;
    }
    off(record, node)
}

/// Kills all processes of a node, which ends its namespaces. Succeeds if the node is off.
pub fn off(record: &Record, node: &str) -> Result<()> {
    let node = &record.node(node)?.name;
    // Remove the link first: a machine that loses power doesn't close its connections.
    links::detach(record, node)?;
    down::kill_node(&record.node_dir(node)?, record.holder(node)?)
}

/// Powers a node off and boots it in new namespaces. Starts clusterd, unless it has never run on the node.
pub fn reboot(record: &Record, node: &str) -> Result<()> {
    let node = &record.node(node)?.name;
    off(record, node)?;
    replace_holder(&record.name, node)?;
    links::attach(record, node)?;
    if daemon::log_path(record, node)?.exists() {
        daemon::start(record, node)?;
    }
    Ok(())
}

fn replace_holder(lab: &str, node: &str) -> Result<()> {
    // Other nodes may reboot at the same time.
    let _lock = record::lock()?;
    let mut record = Record::find(lab)?;
    let holder = holder::spawn(&record, Role::Node, &record.node_dir(node)?)?;
    record.set_holder(node, holder);
    record.save()
}
