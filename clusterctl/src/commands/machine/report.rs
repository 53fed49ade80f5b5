//! The result of a command, as a table or as JSON.

use super::logins;
use crate::commands::rows::NodeRow;
use crate::output::{self, Format};
use anyhow::Result;
use api::model::{NodeId, Role};
use serde::Serialize;
use std::net::Ipv4Addr;
use std::path::PathBuf;

/// The change that a command has made to a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Change {
    Added,
    Promoted,
    Removed,
    Rebooted,
    Upgraded,
    Skipped,
    Unchanged,
}

#[derive(Serialize)]
pub struct Row {
    id: NodeId,
    hostname: String,
    ssh: Option<String>,
    role: Role,
    addr: Ipv4Addr,
    version: String,
    change: Change,
}

impl Row {
    pub fn new(row: &NodeRow, change: Change) -> Self {
        let node = &row.node;
        Self {
            id: node.id,
            hostname: node.description.hostname.clone(),
            ssh: logins::stored(row).map(|destination| destination.to_string()),
            role: node.spec.role,
            addr: node.addr,
            version: node.description.version.clone(),
            change,
        }
    }
}

#[derive(Default, Serialize)]
pub struct Report {
    pub nodes: Vec<Row>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub context: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unlock_key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<PathBuf>,
    /// Output of `clusterctl doctor --format json`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub doctor: Option<serde_json::Value>,
}

impl Report {
    /// Returns the host names of the machines that were added.
    pub fn added(&self) -> impl Iterator<Item = &String> {
        let added = self.nodes.iter().filter(|row| row.change == Change::Added);
        added.map(|row| &row.hostname)
    }

    /// Prints everything as JSON, or the nodes as a table.
    pub fn print(&self, format: Format) -> Result<()> {
        if format == Format::Json {
            return output::json(self);
        }
        let header = ["HOSTNAME", "SSH", "ROLE", "ADDRESS", "VERSION", "CHANGE"];
        output::list(format, &self.nodes, &header, |row| {
            vec![
                row.hostname.clone(),
                row.ssh.clone().unwrap_or_default(),
                row.role.as_str().into(),
                row.addr.to_string(),
                row.version.clone(),
                format!("{:?}", row.change).to_lowercase(),
            ]
        })
    }
}
