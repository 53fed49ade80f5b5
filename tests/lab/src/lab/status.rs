//! The status of a lab.

use anyhow::Result;
use serde::Serialize;

use super::{daemon, record::Record};
use crate::procfs::ProcessId;

/// A lab as `lab status` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Status {
    pub name: String,
    pub subnet: String,
    pub dir: String,
    pub nodes: Vec<NodeStatus>,
}

/// A node as `lab status` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeStatus {
    pub name: String,
    pub address: String,
    /// `manager` or `worker`, as configured at the lab's creation.
    pub role: &'static str,
    /// The node's namespaces exist.
    pub up: bool,
    /// Pid of clusterd, if it runs.
    pub clusterd: Option<i32>,
    /// The socket of clusterd accepts connections.
    pub answers: bool,
}

/// Returns the status of a lab.
pub fn status(record: &Record) -> Result<Status> {
    let mut nodes = Vec::new();
    for node in &record.nodes {
        nodes.push(NodeStatus {
            name: node.name.clone(),
            address: node.address.to_string(),
            role: if node.manager { "manager" } else { "worker" },
            up: record
                .holder(&node.name)?
                .as_ref()
                .is_some_and(ProcessId::is_alive),
            clusterd: daemon::running(record, &node.name)?.map(|id| id.pid),
            answers: daemon::answers(record, &node.name),
        });
    }
    Ok(Status {
        name: record.name.clone(),
        subnet: record.subnet.to_string(),
        dir: record.dir()?.display().to_string(),
        nodes,
    })
}
