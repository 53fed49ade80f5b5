//! Nodes and services with a problem, as `--format json` prints them beside the findings.

use crate::commands::rows::clock_ahead;
use anyhow::Result;
use api::convert;
use api::model::{NodeStatus, TakenPort};
use api::proto;
use serde::Serialize;

/// A node that is not ready, has a wrong clock, or whose disk is almost full.
#[derive(Debug, Serialize)]
pub struct NodeProblem {
    pub id: String,
    pub hostname: String,
    pub addr: String,
    /// State of a node that is not ready; `None` if it is ready.
    pub status: Option<NodeStatus>,
    /// Offset of the node's clock from the leader's, if it is too large. Negative if the clock is behind.
    pub clock_ahead_ms: Option<i64>,
    /// Free disk space in bytes, if the disk with clusterd's files is almost full.
    pub low_disk_bytes: Option<u64>,
    /// Published ports that the node doesn't accept, because a program of the node uses them.
    pub taken_ports: Vec<TakenPort>,
    /// Settings of the node that keep packets from containers.
    pub network_problems: Vec<String>,
    /// Networks of the cluster that overlap a route of the node.
    pub route_clashes: Vec<String>,
}

impl TryFrom<proto::NodeTrouble> for NodeProblem {
    type Error = anyhow::Error;

    fn try_from(problem: proto::NodeTrouble) -> Result<Self> {
        Ok(Self {
            id: convert::node_id(&problem.node_id)?.to_string(),
            hostname: problem.hostname,
            addr: problem.addr,
            status: problem.status.map(NodeStatus::try_from).transpose()?,
            clock_ahead_ms: clock_ahead(problem.clock_ahead_ms),
            low_disk_bytes: problem.low_disk_bytes,
            taken_ports: problem
                .taken_ports
                .into_iter()
                .map(TakenPort::try_from)
                .collect::<Result<_, _>>()?,
            network_problems: problem.network_problems,
            route_clashes: problem.route_clashes,
        })
    }
}

/// A service that runs fewer tasks than it should.
#[derive(Debug, Serialize)]
pub struct ServiceShortage {
    pub service: String,
    pub running: u32,
    pub wanted: u32,
    /// Reason why tasks are missing, if known.
    pub reason: Option<String>,
}

impl From<proto::ServiceTrouble> for ServiceShortage {
    fn from(shortage: proto::ServiceTrouble) -> Self {
        Self {
            service: shortage.name,
            running: shortage.running,
            wanted: shortage.wanted,
            reason: Some(shortage.message).filter(|text| !text.is_empty()),
        }
    }
}
