//! The leader's long work with nodes and other servers.
//!
//! The state says which jobs are due, and each attempt can be repeated, so a new leader starts them again. Each kind of job
//! has pure [`Rules`] and a thin [`Work`]. The pure [`Agenda`] applies the rules, and `runner` does the waiting.

mod agenda;
pub(crate) mod archives;
pub mod backups;
pub(crate) mod checks;
mod dns;
mod dump_loader;
mod early_images;
mod failure;
pub mod moves;
mod progress;
pub mod releases;
pub mod restores;
mod route_watch;
mod runner;
pub(crate) mod sources;
pub(crate) mod spares;
pub mod standbys;
pub(crate) mod state_backups;

pub use agenda::{Agenda, History, Task};
pub use failure::{Cause, Failure, Outcome};
pub(crate) use progress::Progress;

use crate::leader::Leader;
use api::model::Timestamp;
use api::state::{Event, Op, State};
pub(crate) use runner::run;

/// Runs all kinds of job until it is dropped.
pub(crate) async fn run_all(leader: &Leader) {
    *leader.standbys.results() = Default::default();
    tokio::join!(
        run::<moves::Job>(leader),
        run::<restores::Job>(leader),
        run::<backups::Job>(leader),
        run::<archives::Job>(leader),
        run::<releases::Job>(leader),
        run::<route_watch::Job>(leader),
        run::<early_images::Job>(leader),
        run::<checks::Job>(leader),
        run::<standbys::Job>(leader),
        run::<spares::Job>(leader),
        run::<state_backups::Job>(leader),
        run::<crate::certificates::Slot>(leader),
        run::<dns::Job>(leader),
        run::<sources::Poll>(leader),
        run::<sources::Deploy>(leader),
    );
}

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
    pub(crate) fn new(jobs: impl IntoIterator<Item = J>) -> Self {
        Self {
            jobs: Vec::from_iter(jobs),
            next_at: None,
            is_used: true,
        }
    }

    /// Does the same as [`Self::new`] for a kind that is in use only while it has jobs.
    pub(crate) fn used_by(jobs: impl IntoIterator<Item = J>) -> Self {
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

/// The I/O of one kind of job.
pub(crate) trait Work: Rules + Send + Sync {
    /// Milliseconds for which changes are collected, which bounds the leader's work.
    const SETTLE_MS: u64 = 0;

    /// Returns true if an event can change the due jobs.
    fn matters(event: &Event, is_used: bool) -> bool;

    /// Makes one attempt. `state` was read with a quorum and has the job as due, so a former leader starts nothing.
    fn perform(
        &self,
        leader: &Leader,
        state: State,
        history: History,
    ) -> impl Future<Output = Outcome> + Send;

    /// Drops what the leader knows about jobs that are no longer due.
    fn forget(_leader: &Leader, _state: &State, _due: &[Self]) {}
}

/// Returns true if an event leaves a stack with `x-backup` or `x-standby`. While none has them, jobs wait for that: a search
/// of all stacks after each deploy would slow down writes.
pub(crate) fn brings_policies(event: &Event) -> bool {
    matches!(event, Event::Stack(_, _, Some(stack)) if !stack.policies.is_empty())
}
