//! The rules of scheduled backups.

use super::agenda::History;
use super::failure::Outcome;
use super::{Due, Next, Rules};
use api::model::{NodeId, Timestamp};
use api::state::State;
use scheduler::volumes::{backups, observe};

/// Time for which changes are collected before the next search for due backups.
pub const SETTLE_MS: u64 = 200;

/// The backup that serves this volume first, on its node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job(pub String, pub NodeId);

impl Rules for Job {
    fn due(state: &State, now: Timestamp) -> Due<Self> {
        let is_used = state
            .all_policies()
            .any(|(_, policy)| policy.backup.is_some());
        let due = is_used.then(|| backups::due(state, &observe(state), now));
        let backups::Due { runs, next } = due.unwrap_or_default();
        Due {
            jobs: Vec::from_iter(runs.into_keys().map(|(volume, node)| Self(volume, node))),
            next_at: next,
            is_used,
        }
    }

    /// An attempt fails only if the state lacks its result.
    fn after(&self, outcome: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(outcome.as_ref().map_or(10_000, |()| SETTLE_MS))
    }
}
