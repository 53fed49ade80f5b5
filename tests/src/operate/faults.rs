//! Disturbs a node, checks the cluster meanwhile, and brings the node back.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api::model::FindingKind;

use super::{
    checks::{Check, cures, serving, writes},
    cluster::{Cluster, poll},
    stack::Store,
    step::{Fault, FaultKind, Length},
};
use crate::{Node, lab::links::Cut};

/// Longer than the database's lease and the time that a failover adds to it.
const FAILOVER_LIMIT: Duration = Duration::from_secs(45);
/// `fallocate` keeps the blocks that it got, and they take no space on the machine.
const FILL: &str = "fallocate -l 9G /srv/filler; cat /dev/zero >/srv/filler2; true";

pub fn suffer<'a>(cluster: &mut Cluster<'a>, fault: Fault, node: Node<'a>) -> Result<()> {
    (cluster.print)(&format!("   the fault begins on {}", node.name()));
    cluster.away = Some(node.name());
    cluster.may_fail_over |= !matches!(fault.kind, FaultKind::Shutdown | FaultKind::FullDisk);
    cluster.may_crash |= fault.kind == FaultKind::FullDisk;
    match fault.kind {
        FaultKind::Shutdown => node.shutdown()?,
        FaultKind::PowerLoss => node.power_off()?,
        FaultKind::Cut => node.cut(Cut::Silent)?,
        FaultKind::KilledDaemon => node.kill()?,
        FaultKind::FullDisk => drop(node.run_ok(["sh", "-c", FILL])?),
    }
    if fault.length != Length::Brief {
        wait_for_reaction(cluster, node)?;
        serving::check(cluster)?;
    }
    if fault.length == Length::Cured {
        cures::check(cluster)?;
    }
    writes::note_promotion(cluster)?;
    match fault.kind {
        FaultKind::Shutdown | FaultKind::PowerLoss => node.reboot()?,
        FaultKind::Cut => node.heal()?,
        FaultKind::KilledDaemon => {}
        FaultKind::FullDisk => drop(node.run_ok(["rm", "/srv/filler", "/srv/filler2"])?),
    }
    // Restart a daemon that has ended, as systemd does.
    if node.clusterd()?.is_none() {
        node.start()?;
    }
    (cluster.print)("   the fault has ended");
    cluster.away = None;
    cluster.lab.wait_ready()
}

/// Waits until `status` names the node, and the database has had the time to fail over.
pub fn wait_for_reaction(cluster: &Cluster<'_>, node: Node<'_>) -> Result<()> {
    let named = poll(&format!("`status` names {}", node.name()), || {
        let findings = cluster.findings()?;
        let mut own = findings.iter().filter(|it| it.object.name == node.name());
        ensure!(own.any(|it| matches!(it.kind, FindingKind::NodeDown | FindingKind::DiskFull)));
        Ok(())
    });
    Check::Serving.require(named)?;
    let end = Instant::now() + FAILOVER_LIMIT;
    poll("the database has failed over", || {
        ensure!(cluster.copy(Store::Db)?.hostname != node.name() || Instant::now() > end);
        Ok(())
    })
}
