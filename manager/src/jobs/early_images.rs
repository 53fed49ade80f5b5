//! Copies the image of an update to all nodes of its service, so that no later slot waits for it.
//!
//! The copies begin once a task has the image. So a wrong name costs one pull, and the first task shares its link with no other.

use super::Work;
use crate::leader::Leader;
use api::model::{NodeId, NodeState, Service, ServiceId, TaskState, Timestamp, UpdateState};
use api::state::{Event, State};
use futures_util::future::join_all;
use planner::jobs::agenda::History;
use planner::jobs::failure::Outcome;
use planner::jobs::{Due, Next, Rules};
use std::collections::BTreeSet;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(50);
/// Number of the nodes that copy at one time. Later ones also read from the earlier ones.
const NODES_MAX: usize = 8;

/// The update of a service to this revision.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Job(ServiceId, u64);

fn changes_image(service: &Service) -> bool {
    let new = &service.spec.template.container.pinned_image;
    service
        .update
        .as_ref()
        .is_some_and(|it| it.state == UpdateState::Updating)
        && !service.is_stopped()
        && new.is_some()
        && service
            .templates()
            .any(|it| it.container.pinned_image != *new)
}

/// Returns the nodes that still wait for their turn, or `None` while no task has the image.
fn waiting(state: &State, service: &Service) -> Option<Vec<NodeId>> {
    let live = state
        .tasks_of_service(service.id)
        .filter(|it| !it.status.state.is_ended());
    let (new, old): (Vec<_>, Vec<_>) = live.partition(|it| state.is_current(service, it));
    new.iter().find(|it| it.status.state >= TaskState::Ready)?;
    let nodes = BTreeSet::from_iter(
        old.iter()
            .filter(|it| it.desired == TaskState::Running)
            .filter_map(|it| it.node),
    );
    Some(
        nodes
            .into_iter()
            .filter(|id| new.iter().all(|it| it.node != Some(*id)))
            .collect(),
    )
}

impl Rules for Job {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let updated = state.services().values().filter(|it| changes_image(it));
        Due::new(updated.map(|it| Self(it.id, it.template_revision)))
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        // A node whose copy has failed fetches the image in its turn.
        Next::Done
    }
}

impl Work for Job {
    fn matters(event: &Event, _: bool) -> bool {
        matches!(event, Event::Service(_, Some(old), new) if changes_image(old) || new.iter().any(|it| changes_image(it)))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        drop(state);
        let find = |state: &State| {
            let service = state.services().get(&self.0)?;
            let nodes = waiting(state, service)?
                .into_iter()
                .filter_map(|id| state.nodes().get(&id).cloned());
            Some((
                service.spec.template.container.clone(),
                Vec::from_iter(nodes.filter(|it| it.status.state == NodeState::Ready)),
            ))
        };
        let (container, nodes) = loop {
            match leader.local.handle.read(find) {
                Some(found) => break found,
                None => tokio::time::sleep(POLL).await,
            }
        };
        for nodes in nodes.chunks(NODES_MAX) {
            join_all(
                nodes
                    .iter()
                    .map(|node| super::spares::fetch_image(leader, node, &container)),
            )
            .await;
        }
        Ok(())
    }
}
