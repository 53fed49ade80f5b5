//! Values that a manager contributes to its node's metrics.

use api::model::{Finding, ServiceId, Timestamp};
use api::state::State;
use raft_store::{Health, ManagerState};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Upper bounds of the buckets in [`Passes::durations`].
pub const PASS_BOUNDS_MS: [u64; 9] = [1, 5, 10, 25, 100, 250, 1_000, 2_500, 10_000];

/// A snapshot of a manager.
pub struct Metrics {
    /// Raft's term.
    pub term: u64,
    /// True if the last known leader is another manager.
    pub is_follower: bool,
    /// Index of the last entry in the log.
    pub last_index: u64,
    /// Progress and disk latency of the store.
    pub health: Health,
    /// All managers, including this one.
    pub managers: Vec<ManagerState>,
    /// Work of the scheduler.
    pub passes: Passes,
    /// Present on the leader while it has a quorum, so that no two nodes report the same objects.
    pub cluster: Option<ClusterMetrics>,
}

/// Passes of the scheduler since the manager's start.
#[derive(Debug, Clone, Copy, Default)]
pub struct Passes {
    /// Passes by duration, not cumulative. The last bucket has no bound.
    pub durations: [u64; PASS_BOUNDS_MS.len() + 1],
    /// Time of all passes, including the wait for their commits.
    pub duration_sum: Duration,
    /// Passes with a decision that was refused or not committed.
    pub repeated: u64,
}

/// The counters behind [`Passes`].
#[derive(Default)]
pub(crate) struct PassCounters(Mutex<Passes>);

impl PassCounters {
    pub fn count(&self, duration: Duration, is_repeated: bool) {
        let bucket = PASS_BOUNDS_MS.partition_point(|ms| Duration::from_millis(*ms) < duration);
        let mut passes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        passes.durations[bucket] += 1;
        passes.duration_sum += duration;
        passes.repeated += u64::from(is_repeated);
    }

    pub fn snapshot(&self) -> Passes {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The cluster as its leader sees it.
pub struct ClusterMetrics {
    /// The replicated state.
    pub state: State,
    /// All current findings.
    pub findings: Vec<Finding>,
    /// Number of each service's tasks that have completed and won't run again.
    pub completed: BTreeMap<ServiceId, u32>,
    /// Volumes and folders.
    pub volumes: Vec<VolumeMetrics>,
    /// End of the certificate of each host with an HTTPS route; absent while it has none.
    pub certificates: BTreeMap<String, Option<Timestamp>>,
}

/// Protection of a volume.
pub struct VolumeMetrics {
    /// Name of the volume, or path of the folder.
    pub name: String,
    /// Empty if it belongs to no stack.
    pub stack: String,
    /// Number of copies that tasks wait for, and that no node has.
    pub missing_copies: usize,
    /// Copies that have a backup or a schedule, by their names.
    pub backups: BTreeMap<String, BackupMetrics>,
    /// Milliseconds since the last instant of each active standby, by the host name of its node; absent before the first.
    pub standby_ages_ms: BTreeMap<String, Option<u64>>,
}

/// Backups of one copy of a volume.
#[derive(Default)]
pub struct BackupMetrics {
    /// Instant of the last complete backup.
    pub last_at: Option<Timestamp>,
    /// Number of failed attempts at the backup that is due.
    pub failures: u32,
    /// True if a scheduled backup is much later than its time.
    pub is_overdue: bool,
}
