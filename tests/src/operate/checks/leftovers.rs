//! After the removal of the stack and its volumes, also from the bin, nothing of them is left on any node.

use anyhow::{Result, ensure};

use super::Check;
use crate::{
    failovers::volume,
    operate::cluster::{Cluster, clusterctl, poll},
};

/// Prints a node's containers, their mounts, and the files of its volumes, standby copies and local copies. Leaves out ended
/// tasks: a node that had no session at their removal lists them until their logs expire.
const LEFT: &str = "clusterctl ps | tail -n +2; cd /var/lib/clusterd
grep -o ' /var/lib/clusterd/[^ ]*' /proc/self/mounts
find volumes slots ! -type d 2>/dev/null | head";

pub fn check(cluster: &mut Cluster<'_>) -> Result<()> {
    cluster.insist("stack rm shop")?;
    let removed = poll("all volumes are removed", || {
        for volume in volume::list(cluster.entry())? {
            for copy in volume.nodes {
                let line = format!("volume rm --node {} {}", copy.hostname, volume.name);
                clusterctl(cluster.entry(), &line)?.checked()?;
            }
        }
        Ok(())
    });
    Check::Leftovers.require(removed)?;
    for node in cluster.lab.nodes() {
        let is_clean = poll(&format!("nothing is left on {}", node.name()), || {
            let bin = clusterctl(
                cluster.entry(),
                &format!("volume ls --bin -q -f node={}", node.name()),
            )?;
            for name in bin.stdout.lines() {
                clusterctl(
                    cluster.entry(),
                    &format!("volume rm --permanent --node {} {name}", node.name()),
                )?
                .checked()?;
            }
            let left = node.run_ok(["sh", "-c", LEFT])?;
            ensure!(left.is_empty(), "found {}", left.replace('\n', " "));
            Ok(())
        });
        Check::Leftovers.require(is_clean)?;
    }
    Ok(())
}
