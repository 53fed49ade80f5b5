//! The result of a command, as a table or as JSON.

use super::logins;
use crate::commands::rows::NodeRow;
use crate::output::{self, Format};
use anyhow::Result;
use api::model::{Diagnosis, NodeId, Role, Severity};
use serde::Serialize;
use std::net::Ipv4Addr;
use std::path::PathBuf;

/// Most rows of the table on a terminal.
const ROWS_MAX: usize = 10;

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
    pub doctor: Option<Diagnosis>,
}

impl Report {
    /// Returns the host names of the machines that were added.
    pub fn added(&self) -> impl Iterator<Item = &String> {
        let added = self.nodes.iter().filter(|row| row.change == Change::Added);
        added.map(|row| &row.hostname)
    }

    /// Returns false if the diagnosis has a fault.
    pub fn is_healthy(&self) -> bool {
        self.doctor.iter().all(|it| it.count(Severity::Fault) == 0)
    }

    /// Prints everything as JSON, or the nodes as a table and then the diagnosis.
    pub fn print(&self, format: Format) -> Result<()> {
        if format == Format::Json {
            return output::json(self);
        }
        let header = ["HOSTNAME", "SSH", "ROLE", "ADDRESS", "VERSION", "CHANGE"];
        // A terminal gets the count of a large cluster's unchanged nodes.
        let is_cut = crate::screen::is_brief() && self.nodes.len() > ROWS_MAX;
        let mut rows = Vec::from_iter(
            self.nodes
                .iter()
                .filter(|row| !is_cut || row.change != Change::Unchanged),
        );
        rows.truncate(if is_cut { ROWS_MAX } else { usize::MAX });
        output::list(format, &rows, &header, |row| {
            vec![
                row.hostname.clone(),
                row.ssh.clone().unwrap_or_default(),
                row.role.as_str().into(),
                row.addr.to_string(),
                row.version.clone(),
                format!("{:?}", row.change).to_lowercase(),
            ]
        })?;
        let more = self.nodes.len() - rows.len();
        let mut lines = Vec::from_iter((more > 0).then(|| format!("and {more} more nodes")));
        if let Some(context) = &self.context {
            lines.extend([
                String::new(),
                format!("The context {context} leads to this cluster, and is the current one."),
            ]);
        }
        if let Some(diagnosis) = &self.doctor {
            lines.extend(
                [String::new()]
                    .into_iter()
                    .chain(crate::commands::doctor::render(diagnosis)),
            );
        }
        if lines.is_empty() {
            Ok(())
        } else {
            output::text(&lines)
        }
    }
}
