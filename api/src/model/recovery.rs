//! Recovery from the loss of managers: the managers that were removed, and the backups for the next time.

use super::{BackupFailure, BackupNote, BackupSchedule, NodeId, Timestamp};
use crate::wire::Proto;
use std::collections::{BTreeMap, BTreeSet};

/// Managers that recoveries removed, and backups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Recovery {
    /// Managers removed by `init --force-new-cluster` or `restore`. Managers refuse their calls forever, because ids are
    /// never reused and these nodes have an outdated state.
    pub fenced: BTreeSet<NodeId>,
    /// Removed managers whose certificates have not expired. The leader tells them about the recovery, because they may
    /// still run as a second cluster.
    pub former: BTreeMap<NodeId, Former>,
    /// Settings of the scheduled backups; absent if there are none.
    pub schedule: Option<BackupSchedule>,
    /// Scheduled backups that were written, the oldest first.
    pub made: Vec<BackupNote>,
    /// Failure of the last scheduled backup, if it failed.
    pub failure: Option<BackupFailure>,
    /// Last backup that a user made with `clusterctl backup`.
    pub by_hand: Option<BackupNote>,
    /// Times of the restores that have led to this cluster, the oldest first.
    pub restores: Vec<Timestamp>,
    /// Last backup that followed a release, between the scheduled ones. Needs [`LEVEL_0_6`](super::LEVEL_0_6).
    pub after_release: Option<BackupNote>,
    /// `restore --rehearse` has made this cluster, so its tasks can't connect to the outside. Only nodes with
    /// [`LEVEL_0_8`](super::LEVEL_0_8) may join it.
    pub is_rehearsal: bool,
}

/// Separates the name of a series of snapshots from the time of its cluster's restore.
const RESTORED: &str = "~restored-";
/// Number of restores that a cluster records.
const RESTORES_MAX: usize = 64;

/// A restored cluster has the id of the original, which may still run. So it saves its snapshots in series of their own:
/// neither cluster removes those of the other, or takes them for its latest.
impl Recovery {
    /// Records a restore. It is no rehearsal, even if the backup is of one.
    pub fn note_restore(&mut self, at: Timestamp) {
        let excess = (self.restores.len() + 1).saturating_sub(RESTORES_MAX);
        self.restores.drain(..excess);
        self.restores.push(at);
        self.is_rehearsal = false;
    }

    /// Returns the end of the names of this cluster's series.
    #[must_use]
    pub fn series_suffix(&self) -> String {
        series_name("", self.restores.last().map(|at| at.0))
    }

    /// Returns the number of restores before the cluster that began at `restored_at`, or `None` if that is neither this
    /// cluster nor one of its predecessors.
    #[must_use]
    pub fn generation(&self, restored_at: Option<i64>) -> Option<usize> {
        let mut restores = self.restores.iter();
        restored_at.map_or(Some(0), |at| {
            Some(restores.position(|own| own.0 == at)? + 1)
        })
    }
}

/// Returns a name with the time of its cluster's restore, if it has had one.
#[must_use]
pub fn series_name(name: &str, restored_at: Option<i64>) -> String {
    restored_at.map_or_else(|| name.to_owned(), |at| format!("{name}{RESTORED}{at}"))
}

/// Returns the time of the restore that began the cluster of a series, or `None` for the original cluster.
#[must_use]
pub fn series_restored_at(series: &str) -> Option<i64> {
    series.rsplit_once(RESTORED)?.1.parse().ok()
}

/// Manager that a recovery removed, and that may not know of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Former {
    /// Last known address, `host:port`.
    pub addr: String,
    /// Time at which its last certificate expires.
    pub until: Timestamp,
    /// Time of the restore that removed it because it did not answer; absent after `init --force-new-cluster`.
    pub restored_at: Option<Timestamp>,
}
