//! Actions on whole machines, as the manual describes them.

use anyhow::{Context, Result};

use super::{
    actions::backup,
    cluster::{Cluster, clusterctl, poll},
    stack::{self, Store},
};
use crate::Node;

/// Restarts one daemon after the other.
pub fn restart_all(cluster: &Cluster<'_>) -> Result<()> {
    for node in cluster.lab.nodes() {
        node.stop()?;
        node.start()?;
        cluster.lab.wait_ready()?;
    }
    Ok(())
}

/// Retires a node, and joins an empty machine with its name and address.
pub fn replace<'a>(cluster: &mut Cluster<'a>, node: Node<'a>) -> Result<()> {
    let name = node.name();
    cluster.away = Some(name);
    cluster.insist(&format!("node drain --move-volumes {name}"))?;
    cluster.insist(&format!("node demote {name}"))?;
    node.shutdown()?;
    cluster.insist(&format!("node rm --force {name}"))?;
    node.replace_disk()?;
    node.reboot()?;
    join(cluster, node)?;
    cluster.away = None;
    cluster.lab.wait_ready()
}

/// Backs everything up, destroys all machines, and restores the cluster on empty ones.
pub fn lose_all(cluster: &mut Cluster<'_>) -> Result<()> {
    for store in Store::ALL {
        cluster.insist(&backup(store))?;
        let latest = cluster.snapshots(store)?.pop();
        cluster.allow_loss(store, latest.context("no snapshot is listed")?.taken_at);
    }
    cluster.insist("backup --to offsite")?;
    cluster
        .lab
        .nodes()
        .try_for_each(|node| node.replace_disk())?;
    cluster.lab.nodes().try_for_each(|node| node.reboot())?;
    let (credentials, location) = (stack::credentials(cluster)?, &cluster.repository);
    cluster.insist(&format!(
        "restore --no-data --from {location} {credentials}"
    ))?;
    for node in cluster.lab.nodes().skip(1) {
        join(cluster, node)?;
    }
    cluster.lab.wait_ready()?;
    cluster.insist("restore --resume").map(drop)
}

fn join(cluster: &Cluster<'_>, node: Node<'_>) -> Result<()> {
    let manager = cluster.entry();
    poll(&format!("{} has joined", node.name()), || {
        let token = clusterctl(manager, "join-token -q manager")?.checked()?;
        let line = format!("join --token {} {}", token.stdout.trim(), manager.address());
        clusterctl(node, &line)?.checked().map(drop)
    })
}
