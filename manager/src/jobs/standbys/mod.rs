//! Rounds of standbys, automatic promotions, removals, and copies of images to the standbys' nodes.
//! `scheduler::volumes::standby` chooses the nodes.

pub(crate) mod calls;
mod progress;
pub(crate) mod promotion;
mod rounds;
pub(crate) mod rows;

pub(crate) use progress::{Results, StandbyProgress};
pub use rounds::Rounds;
use support::Backoff;

use super::{Cause, Due, Failure, History, Next, Outcome, Rules, Work, brings_policies, spares};
use crate::leader::Leader;
use api::model::{NodeId, Timestamp};
use api::state::{Event, State};
use scheduler::volumes::standby::promote::{self, Request};
use scheduler::volumes::standby::work::{self, Removal};
use scheduler::volumes::standby::{is_used, sets};
use scheduler::volumes::{image_key, observe};
use std::collections::BTreeSet;

/// Delay after the first failure. It doubles with each further one.
const RETRY_MS: u64 = 1_000;
/// Longest delay after failures, unless the interval of the rounds is longer.
const RETRY_MAX_MS: u64 = 300_000;
/// Number of failures in a row from which users see the reason.
const FAILURES_SHOWN: u32 = 3;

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

fn backoff_ms(failures: u32, longest_ms: u64) -> u64 {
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

impl Work for Job {
    fn matters(event: &Event, is_used: bool) -> bool {
        match event {
            Event::Volume(..) | Event::Node(..) => true,
            _ if !is_used => brings_policies(event),
            Event::Service(..) | Event::Stack(..) => true,
            Event::Task(_, _, new) => new.as_ref().is_none_or(|new| new.status.state.is_ended()),
            _ => false,
        }
    }

    async fn perform(&self, leader: &Leader, state: State, history: History) -> Outcome {
        match self {
            Self::Rounds(rounds) => {
                drop(state);
                rounds::run(rounds, leader).await;
            }
            Self::Promote(set) => {
                let begun = promotion::begin(leader, None, set, Request::AUTOMATIC).await;
                begun.inspect_err(|status| {
                    let reason = status.message();
                    let before =
                        (leader.standbys.results().failovers).insert(set.clone(), reason.into());
                    if before.as_deref() != Some(reason) {
                        tracing::warn!(reason, "an automatic failover waits");
                    }
                })?;
            }
            Self::Remove(removal) => {
                let node = (state.nodes().get(&removal.node)).ok_or_else(Failure::outdated)?;
                let removed = calls::change(leader, node, removal.request()).await;
                removed.inspect_err(|status| {
                    let (volume, reason) = (&removal.name, status.message());
                    tracing::warn!(volume, reason, "can't remove a copy from its place");
                })?;
            }
            Self::Image(node, key) => fetch_image(leader, state, (*node, key), history).await?,
        }
        Ok(())
    }

    fn forget(leader: &Leader, state: &State, due: &[Self]) {
        leader.standbys.prune(state);
        let mut results = leader.standbys.results();
        (results.failovers).retain(|set, _| due.contains(&Self::Promote(set.clone())));
        (results.images).retain(|(node, key), _| due.contains(&Self::Image(*node, key.clone())));
    }
}

/// Lets a node copy an image from another. Users see no failure if a task could still pull the image.
async fn fetch_image(
    leader: &Leader,
    state: State,
    (id, key): (NodeId, &str),
    history: History,
) -> Outcome {
    let mut containers = state
        .services()
        .values()
        .map(|it| &it.spec.template.container);
    let container = containers.find(|it| image_key(it) == key).cloned();
    let found = state.nodes().get(&id).cloned().zip(container);
    drop(containers);
    drop(state);
    let (node, container) = found.ok_or_else(Failure::outdated)?;
    let fetched = spares::fetch_image(leader, &node, &container).await;
    let images = &mut leader.standbys.results().images;
    let Err(status) = fetched else {
        images.remove(&(id, key.into()));
        return Ok(());
    };
    let text = format!("image {}: {}", container.image, status.message());
    let is_unpublished = container.pinned_image.is_some_and(|it| it.digest.is_none());
    if is_unpublished && history.attempts + 1 >= FAILURES_SHOWN {
        images.insert((id, key.into()), text.clone());
    }
    Err(Failure::new(Cause::Other, text))
}
