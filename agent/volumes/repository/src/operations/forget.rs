//! Removes old snapshots, and the data that no snapshot uses.

use std::time::Duration;

use jiff::tz::TimeZone;
use rustic_core::repofile::SnapshotId;
use rustic_core::{LimitOption, PruneOptions};

use super::{Session, snapshots};
use crate::child::progress;
use crate::error::{ErrorKind, Result};
use crate::keep;
use crate::lock::Mode;
use crate::request::{Forget, Forgotten, List, Phase};

/// A prune that finds the repository in use for longer is left to a later run.
const PRUNE_LOCK_WAIT: Duration = Duration::from_mins(1);

pub(super) fn forget(session: &Session, request: &Forget) -> Result<Forgotten> {
    // Empty names would select the snapshots of other programs.
    if request.cluster.is_empty() || request.group.is_empty() {
        return Err(ErrorKind::Invalid.error("forgetting snapshots needs a cluster and a group"));
    }
    let zone = match &*request.time_zone {
        "" => TimeZone::UTC,
        name => TimeZone::get(name).map_err(|error| ErrorKind::Invalid.error(error.to_string()))?,
    };
    // A shared lock is enough: the data of a forgotten snapshot stays until a prune.
    session.lock()?;
    progress::begin(Phase::Pruning);
    let filter = List {
        cluster: Some(request.cluster.clone()),
        group: Some(request.group.clone()),
        path: None,
    };
    let series = snapshots::list(session, &filter)?;
    let removed: Vec<_> = (keep::expired(&series, request.keep, &zone).into_iter())
        .map(|snapshot| snapshot.id.clone())
        .filter(|id| !request.protect.contains(id))
        .collect();
    let ids = removed.iter().map(|id| id.parse::<rustic_core::Id>());
    let ids: Vec<_> = (ids.map(|id| id.map(SnapshotId::from))).collect::<Result<_, _>>()?;
    session.repository.delete_snapshots(&ids)?;
    Ok(Forgotten {
        kept: (series.len() - removed.len()) as u64,
        removed,
        held: Vec::new(),
        pruned: request.prune && prune(session)?,
    })
}

/// Returns false if the repository is in use.
fn prune(session: &Session) -> Result<bool> {
    let wait = session.lock_wait.min(PRUNE_LOCK_WAIT);
    match (session.locks).acquire(&session.cipher, Mode::Exclusive, wait) {
        Err(error) if error.kind == ErrorKind::Locked => return Ok(false),
        result => result?,
    }
    progress::begin(Phase::Pruning);
    let mut options = PruneOptions::default();
    // Without locks, rustic_core only marks packs, in a way that restic doesn't read.
    options.instant_delete = true;
    // Bounds the time for which backups wait.
    options.max_repack = "2 GiB".parse().unwrap_or(LimitOption::Unlimited);
    let plan = session.repository.prune_plan(&options)?;
    session.repository.prune(&options, plan)?;
    session.store.remove_drafts()?;
    Ok(true)
}
