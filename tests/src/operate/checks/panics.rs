//! No daemon logs a panic. It outlives that of a task, so the other checks may not notice one.

use anyhow::Result;

use super::Check;
use crate::operate::cluster::Cluster;

pub fn check(cluster: &Cluster<'_>) -> Result<()> {
    for node in cluster.lab.nodes() {
        let log = node.log_tail(usize::MAX);
        if let Some(start) = log.find("panicked at ") {
            let lines = Vec::from_iter(log[start..].lines().take(30));
            return Check::Panics.fail(format!("{} {}", node.name(), lines.join("\n")));
        }
    }
    Ok(())
}
