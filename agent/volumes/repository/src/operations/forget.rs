//! Removes old snapshots, and the data that no snapshot uses.

use jiff::tz::TimeZone;

use super::index::{Index, Verify};
use super::snapshots::Series;
use super::{Session, prune};
use crate::child::progress;
use crate::error::{ErrorKind, Result};
use crate::keep;
use crate::request::{Forget, Forgotten, Phase};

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
    match session.lock() {
        // Only an exclusive lock fits on a full disk.
        Err(error) if error.kind == ErrorKind::Storage => prune::lock(session),
        result => result,
    }?;
    progress::begin(Phase::Pruning);
    let series = Series::read(session, &request.cluster, &request.group)?;
    let mut removed: Vec<_> = (keep::expired(&series.snapshots, request.keep, &zone).into_iter())
        .map(|snapshot| snapshot.id.clone())
        .collect();
    let bases = super::archive::expire(session, &series.snapshots, request)?;
    removed.retain(|id| !bases.contains(id));
    let mut held: Vec<_> = series.held.into_iter().collect();
    held.retain(|(_, id)| removed.contains(id));
    removed.retain(|id| !request.protect.contains(id) && !held.iter().any(|(_, held)| held == id));
    if !removed.is_empty() {
        // The newest snapshot that can be restored stays.
        let index = Index::load(session, Verify::Doubles)?;
        let mut files = series.files.iter();
        if let Some(file) = files.rfind(|file| index.is_complete(file.tree, 0) == Ok(true)) {
            removed.retain(|id| id != file.id.to_hex().as_str());
        }
    }
    let ids = series.files.iter().map(|file| file.id);
    let ids: Vec<_> = (ids.filter(|id| removed.contains(&id.to_hex().to_string()))).collect();
    session.repository.delete_snapshots(&ids)?;
    Ok(Forgotten {
        kept: (series.files.len() - removed.len()) as u64,
        removed,
        held,
        pruned: request.prune && try_prune(session)?,
    })
}

/// Returns false if the repository is in use. Runs one round, so that backups don't wait for long.
fn try_prune(session: &Session) -> Result<bool> {
    match prune::lock(session) {
        Err(error) if error.kind == ErrorKind::Locked => Ok(false),
        result => result.and_then(|()| prune::delete_unused(session).map(|()| true)),
    }
}
