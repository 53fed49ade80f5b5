//! Rounds of standbys, automatic promotions, removals, and copies of images to the standbys' nodes.
//! `scheduler::volumes::standby` chooses the nodes.

pub(crate) mod calls;
pub(crate) mod promotion;
mod rounds;
pub(crate) mod rows;

use super::{Work, brings_policies, spares};
use crate::leader::Leader;
use api::model::NodeId;
use api::state::{Event, State};
use planner::jobs::agenda::History;
use planner::jobs::failure::{Cause, Failure, Outcome};
use planner::jobs::standbys::Job;
use scheduler::volumes::image_key;
use scheduler::volumes::standby::promote::Request;
/// Number of failures in a row from which users see the reason.
const FAILURES_SHOWN: u32 = 3;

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
