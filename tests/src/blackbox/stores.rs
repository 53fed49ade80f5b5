//! Deletes a manager's store, or replaces it with an old copy.

use std::collections::BTreeMap;

use anyhow::{Context, Result};

use super::plan::{Action, MANAGERS, Plan};
use crate::Lab;

const STORE: &str = "/var/lib/clusterd/raft";
const KEY: &str = "/var/lib/clusterd/raft.key";
const COPY: &str = "/var/lib/clusterd/old-store";
/// File with the key that opens the copy.
const COPY_KEY: &str = "/var/lib/clusterd/old-store.key";
/// File with a log index that the copy doesn't exceed.
const COPY_INDEX: &str = "/var/lib/clusterd/old-store.index";

/// Copies the store that the plan reverts.
pub fn prepare(lab: &Lab, plan: &Plan) -> Result<()> {
    let reverted = plan.steps.iter().find_map(|step| match step.action {
        Action::RevertStore(node) => Some(lab.node(node)),
        _ => None,
    });
    let Some(node) = reverted else {
        return Ok(());
    };
    node.stop()?;
    node.run_ok(["cp", "-a", STORE, COPY])?;
    node.run_ok(["cp", "-a", KEY, COPY_KEY])?;
    node.start()?;
    lab.wait_ready()?;
    let status = node.run_ok(["clusterctl", "status", "--format", "json"])?;
    let status: serde_json::Value = serde_json::from_str(&status)?;
    let applied =
        (0..MANAGERS).filter_map(|at| status["managers"][at]["health"]["applied"].as_u64());
    let index = applied.max().context("no manager reports its log")?;
    node.run_ok(["sh", "-c", &format!("echo {index} >{COPY_INDEX}")])
        .map(drop)
}

/// Kills a node's daemon, and deletes its store.
pub fn lose(lab: &Lab, node: usize) -> Result<()> {
    lab.node(node).kill()?;
    lab.node(node).run_ok(["rm", "-rf", STORE]).map(drop)
}

/// Kills a node's daemon, and puts the copy in place of its store. Returns a line for the log.
///
/// A store that no other manager has seen advance can't be told from a current one, so the store is only deleted then.
/// The same holds after a demotion and a promotion, because the node's new key doesn't open the copy.
pub fn revert(lab: &Lab, node: usize) -> Result<&'static str> {
    let is_manager = lab.node(node).run(["test", "-d", STORE])?.success();
    lose(lab, node)?;
    let has_same_key = lab.node(node).run(["cmp", KEY, COPY_KEY])?.success();
    if !has_same_key {
        return Ok(
            "           the node no longer has the old store's key: its store is only deleted",
        );
    }
    let copied: u64 = lab.node(node).run_ok(["cat", COPY_INDEX])?.trim().parse()?;
    for other in (1..=MANAGERS).filter(|other| *other != node) {
        let text = lab
            .node(other)
            .run(["cat", &format!("{STORE}/confirmed")])?;
        let confirmed: BTreeMap<u64, u64> = serde_json::from_str(&text.stdout).unwrap_or_default();
        let later = confirmed.values().filter(|index| **index > copied);
        if !is_manager || later.count() < MANAGERS - 1 {
            return Ok("           the others haven't seen a later store: it is only deleted");
        }
    }
    lab.node(node).run_ok(["cp", "-a", COPY, STORE])?;
    Ok("           the old store is in place")
}
