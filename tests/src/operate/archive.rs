//! Actions that need the database's archive, and the load of pgbench.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use api::model::FindingKind;
use jiff::Timestamp;

use super::{
    checks::{Check, times},
    clients::{self, now_ms},
    cluster::{Cluster, poll},
    machines,
    stack::{self, Release, Store},
    step::Place,
};
use crate::Lab;

/// Confirmed commits that the loss of a machine may cost.
const LOSS_MAX_MS: i64 = 10_000;

/// Runs pgbench in the database's container until the flag is set. Steps of the operator interrupt it.
pub fn pgbench(lab: &Lab, is_over: &AtomicBool) {
    let script = "export PGUSER=postgres; psql -c 'table pgbench_branches' || pgbench -i; pgbench -n -c 2 -R 100 -T 5";
    for number in (1..=3)
        .cycle()
        .take_while(|_| !is_over.load(Ordering::Relaxed))
    {
        if lab
            .node(number)
            .run_ok(["clusterctl", "exec", &Store::Db.name(), "sh", "-c", script])
            .is_err()
        {
            thread::sleep(Duration::from_secs(1));
        }
    }
}

/// Deploys a good release, and waits until the window has grown to some length. Returns its last second.
pub fn protect(cluster: &mut Cluster<'_>, failover: &str, length_ms: i64) -> Result<i64> {
    let line = stack::edited_release(cluster, Release::Good, |file| {
        file["volumes"]["db"]["x-standby"]["failover"] = failover.into()
    })?;
    cluster.insist(&line)?;
    let deployed_ms = now_ms();
    Check::Protection.require(poll("the window grows", || {
        let last = times::windows(cluster)?.pop().unwrap_or_default();
        ensure!(
            last.growing && last.until > deployed_ms.max(last.from + length_ms),
            "{last:?}"
        );
        Ok(last.until)
    }))
}

pub fn go_back(cluster: &mut Cluster<'_>, with_release: bool) -> Result<()> {
    let at_ms = protect(cluster, "automatic", 0)?;
    let (time, name) = (Timestamp::from_millisecond(at_ms)?, Store::Db.name());
    cluster.entry().run_ok([
        "clusterctl",
        "exec",
        &name,
        "psql",
        "-U",
        "postgres",
        "-c",
        "drop table writes",
    ])?;
    cluster.allow_loss(Store::Db, at_ms);
    if with_release {
        let snapshots = cluster.snapshots(Store::Ledger)?.into_iter();
        let last = snapshots
            .map(|snapshot| snapshot.taken_at)
            .rfind(|taken_at| *taken_at <= at_ms);
        let line = stack::next_release(cluster, Release::Good)?;
        cluster.insist(&line)?;
        cluster.insist(&format!("stack rollback --data --yes --at {time} shop"))?;
        if let Some(taken_at) = last {
            cluster.allow_loss(Store::Ledger, taken_at);
            cluster.restored.insert(Store::Ledger, (taken_at, now_ms()));
        }
    } else {
        cluster.insist(&format!("volume restore --at {time} {name}"))?;
    }
    cluster.restored.insert(Store::Db, (at_ms, now_ms()));
    Ok(())
}

pub fn burn(cluster: &mut Cluster<'_>) -> Result<()> {
    let node = cluster.node(Place::Home(Store::Db))?;
    let (name, volume) = (node.name(), Store::Db.name());
    if cluster.node(Place::Home(Store::Ledger))?.name() == name {
        let other = cluster.node(Place::Standby)?.name();
        cluster.insist(&format!("volume move {} {other}", Store::Ledger.name()))?;
    }
    // The last backup alone would lose too much.
    protect(cluster, "manual", 2 * LOSS_MAX_MS)?;
    // The wait has ended right after an upload.
    thread::sleep(Duration::from_millis(now_ms().unsigned_abs() * 7 % 3_000));
    cluster.away = Some(name);
    cluster.allow_loss(Store::Db, now_ms() - LOSS_MAX_MS);
    node.replace_disk()?;
    let confirmed = cluster.clients.record(&volume).acknowledged.clone();
    Check::Cures.require(poll(
        "`status` offers the archive before the standby copy",
        || {
            let findings = cluster.findings()?;
            let cures = &findings
                .iter()
                .find(|found| found.kind == FindingKind::VolumeLost)
                .context("no loss")?
                .cure;
            ensure!(
                cures
                    .split("standby")
                    .next()
                    .is_some_and(|first| first.contains("its archive")),
                "{cures}"
            );
            Ok(())
        },
    ))?;
    cluster.insist(&format!("node rm --force {name}"))?;
    cluster.insist(&format!("volume restore {volume}"))?;
    let found = poll("the database serves", || {
        clients::read(
            Store::Db,
            (cluster.entry().address(), Store::Db.port()).into(),
        )
    })?;
    let lost = Vec::from_iter(
        confirmed
            .into_iter()
            .filter(|(id, _)| !found.contains(id))
            .map(|(_, at_ms)| at_ms),
    );
    let span_ms = lost
        .first()
        .zip(lost.last())
        .map_or(0, |(first, last)| last - first);
    (cluster.print)(&format!(
        "   the fire has cost {} commits of {span_ms} ms",
        lost.len()
    ));
    node.reboot()?;
    machines::join(cluster, node)?;
    cluster.away = None;
    cluster.lab.wait_ready()?;
    protect(cluster, "automatic", 0).map(drop)
}
