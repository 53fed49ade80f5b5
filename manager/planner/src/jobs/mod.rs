//! The rules of the leader's long work: which jobs are due, and what follows an attempt. `manager::jobs` does the work.

pub mod agenda;
pub mod backups;
pub mod failure;
pub mod moves;
pub mod restores;
pub mod standbys;

use agenda::History;
use api::model::Timestamp;
use api::state::{Op, State};
use failure::Outcome;

/// Jobs of one kind that are due, including those that run.
pub struct Due<J> {
    /// The most urgent job comes first.
    pub jobs: Vec<J>,
    /// Time at which a further one is due.
    pub next_at: Option<Timestamp>,
    /// False while the cluster doesn't use the feature, so that fewer changes matter.
    pub is_used: bool,
}

impl<J> Due<J> {
    pub fn new(jobs: impl IntoIterator<Item = J>) -> Self {
        Self {
            jobs: Vec::from_iter(jobs),
            next_at: None,
            is_used: true,
        }
    }

    /// Does the same as [`Self::new`] for a kind that is in use only while it has jobs.
    pub fn used_by(jobs: impl IntoIterator<Item = J>) -> Self {
        let due = Self::new(jobs);
        Self {
            is_used: !due.jobs.is_empty(),
            ..due
        }
    }
}

/// Decision after an attempt of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Nothing, for as long as the job stays due.
    Done,
    /// Another attempt after this many milliseconds, if the job is still due.
    Repeat(u64),
    /// The transaction of [`Rules::undo`].
    Undo,
}

/// Decisions about one kind of job. A value identifies one job.
pub trait Rules: Clone + Ord {
    /// If true, an attempt runs to its end although its job is no longer due.
    const FINISHES: bool = false;

    /// Returns the jobs that are due.
    fn due(state: &State, now: Timestamp) -> Due<Self>;

    /// Decides after an attempt. `history` includes it, and `now_ms` is of a monotonic clock.
    fn after(&self, outcome: &Outcome, history: &mut History, now_ms: u64) -> Next;

    /// Returns the transaction that gives the job up.
    fn undo(&self, _state: &State, _reason: &str) -> Vec<Op> {
        Vec::new()
    }

    /// Returns true if the job may start beside this many others.
    fn has_room(&self, _running: usize) -> bool {
        true
    }
}
