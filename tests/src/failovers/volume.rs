//! A volume with standby copies, as `clusterctl volume ls` shows it.

use std::time::Duration;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::{Node, wait_for};

/// Limit for a round, and for a failover.
pub const LIMIT: Duration = Duration::from_secs(180);

/// The volumes of one name.
#[derive(Debug, Deserialize)]
pub struct Volume {
    pub name: String,
    pub nodes: Vec<OnNode>,
}

/// A volume on one node.
#[derive(Debug, Deserialize)]
pub struct OnNode {
    pub hostname: String,
    /// `None` for a copy that its services use.
    pub condition: Option<String>,
    pub standbys: Vec<Standby>,
    pub promotion: Option<Promotion>,
}

/// A standby copy.
#[derive(Debug, Deserialize)]
pub struct Standby {
    pub node: String,
    pub state: String,
    pub taken_at_ms: Option<i64>,
}

/// The promotion from which a volume has come.
#[derive(Debug, Deserialize)]
pub struct Promotion {
    pub from: String,
    pub taken_at_ms: i64,
}

/// Lists the cluster's volumes through a manager.
pub fn list(manager: Node<'_>) -> Result<Vec<Volume>> {
    let rows = manager.run_json(["clusterctl", "volume", "ls", "--format", "json"])?;
    Ok(serde_json::from_value(rows)?)
}

/// Waits until `select` accepts a copy of the volume.
pub fn wait_for_copy(
    what: &str,
    manager: Node<'_>,
    name: &str,
    select: impl Fn(&OnNode) -> bool,
) -> Result<OnNode> {
    let mut found = None;
    wait_for(what, LIMIT, || {
        let volume = list(manager)?
            .into_iter()
            .find(|volume| volume.name == name);
        let mut copies = volume.context("the volume is not listed")?.nodes;
        let index = copies.iter().position(&select);
        let index = index.with_context(|| format!("found {copies:?}"))?;
        found = Some(copies.swap_remove(index));
        Ok(true)
    })?;
    found.context("no copy")
}

/// Waits until a standby has an instant from now on. Returns the name of the volume's own node.
pub fn wait_for_standby(manager: Node<'_>, name: &str) -> Result<String> {
    let since_ms = jiff::Timestamp::now().as_millisecond();
    let is_new =
        |standby: &Standby| standby.state == "ready" && standby.taken_at_ms >= Some(since_ms);
    let has_standby = |copy: &OnNode| copy.standbys.iter().any(is_new);
    Ok(wait_for_copy("a standby has a new instant", manager, name, has_standby)?.hostname)
}
