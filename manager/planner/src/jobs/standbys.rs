//! The rules of the jobs for standbys.

use super::agenda::History;
use super::failure::Outcome;
use super::{Due, Next, Rules};
use api::model::{CopyId, NodeId, StandbyPolicy, Timestamp};
use api::state::State;
use scheduler::volumes::standby::work::Removal;
use scheduler::volumes::standby::{is_used, promote, sets, work};
use scheduler::volumes::{image_key, observe};
use std::collections::BTreeSet;
use support::Backoff;

/// Delay after the first failure. It doubles with each further one.
const RETRY_MS: u64 = 1_000;
/// Longest delay after failures, unless the interval of the rounds is longer.
pub const RETRY_MAX_MS: u64 = 300_000;

/// A job for the standbys of a set of volumes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// All rounds of a set.
    Rounds(Rounds),
    /// The automatic promotion of a set.
    Promote(String),
    /// The removal of a copy from its place.
    Remove(Removal),
    /// The copy of an image, by its key, to a standby's node.
    Image(NodeId, String),
}

pub fn backoff_ms(failures: u32, longest_ms: u64) -> u64 {
    Backoff::ms(RETRY_MS, longest_ms).ms_after(failures.saturating_sub(1))
}

impl Rules for Job {
    fn due(state: &State, now: Timestamp) -> Due<Self> {
        let mut jobs = BTreeSet::from_iter(work::removals(state).into_iter().map(Self::Remove));
        let (is_used, mut later) = (is_used(state), Vec::new());
        if is_used {
            let observed = observe(state);
            for set in sets(state, &observed) {
                match promote::due(state, &observed, &set).map(|at| at.or_long_ago(now)) {
                    Some(at) if at < now => drop(jobs.insert(Self::Promote(set.name().into()))),
                    at => later.extend(at.map(|at| Timestamp(at.0 + 1))),
                }
                let targets = work::targets(state, &observed, &set);
                for service in set.group.services.values() {
                    let key = image_key(&service.spec.template.container);
                    jobs.extend(targets.iter().map(|node| Self::Image(*node, key.into())));
                }
                if let Some(policy) = set.policy.filter(|_| !targets.is_empty()) {
                    jobs.insert(Self::Rounds(Rounds {
                        set: set.name().into(),
                        volumes: set.group.volumes.iter().cloned().collect(),
                        ids: set.volumes(&observed).map(|own| set.id(own)).collect(),
                        targets,
                        policy,
                    }));
                }
            }
        }
        Due {
            jobs: Vec::from_iter(jobs),
            next_at: later.into_iter().min(),
            is_used,
        }
    }

    fn after(&self, outcome: &Outcome, history: &mut History, _: u64) -> Next {
        match self {
            Self::Image(..) if outcome.is_ok() => Next::Done,
            Self::Image(..) => Next::Repeat(backoff_ms(history.attempts, RETRY_MAX_MS)),
            // The node's report ends the job.
            Self::Remove(_) => Next::Repeat(backoff_ms(history.attempts, RETRY_MAX_MS / 10)),
            Self::Promote(_) | Self::Rounds(_) => Next::Repeat(RETRY_MS),
        }
    }
}

/// The rounds of a set. They begin again after a change of any field.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rounds {
    /// Name of the set.
    pub set: String,
    pub volumes: Vec<String>,
    pub ids: Vec<Option<CopyId>>,
    /// Nodes of the standbys.
    pub targets: Vec<NodeId>,
    pub policy: StandbyPolicy,
}
