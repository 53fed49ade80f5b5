//! Actions on whole machines, as the manual describes them.

use std::thread;

use anyhow::{Context, Result, anyhow};

use super::{
    actions::backup,
    checks::writes,
    cluster::{Cluster, clusterctl, poll},
    faults,
    stack::{self, Store},
    step::Place,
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

/// Shuts all machines down at once, and boots that of the database only after the cluster has reacted.
pub fn reboot_all(cluster: &mut Cluster<'_>) -> Result<()> {
    let (lab, last) = (cluster.lab, cluster.node(Place::Home(Store::Db))?);
    thread::scope(|scope| {
        let stops = Vec::from_iter(lab.nodes().map(|node| scope.spawn(move || node.shutdown())));
        (stops.into_iter())
            .try_for_each(|stop| stop.join().map_err(|_| anyhow!("a thread panicked"))?)
    })?;
    cluster.away = Some(last.name());
    let mut others = lab.nodes().filter(|node| node.name() != last.name());
    others.try_for_each(|node| node.reboot())?;
    faults::wait_for_reaction(cluster, last)?;
    writes::note_promotion(cluster)?;
    last.reboot()?;
    cluster.away = None;
    lab.wait_ready()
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

pub fn join(cluster: &Cluster<'_>, node: Node<'_>) -> Result<()> {
    let manager = cluster.entry();
    poll(&format!("{} has joined", node.name()), || {
        let token = clusterctl(manager, "join-token -q manager")?.checked()?;
        let line = format!("join --token {} {}", token.stdout.trim(), manager.address());
        clusterctl(node, &line)?.checked().map(drop)
    })
}
