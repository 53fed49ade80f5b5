//! The leader's work for copies of stacks. Their records have the steps, so any leader continues.

use super::{rehearsal, trial};
use crate::jobs::Work;
use crate::leader::{Leader, address};
use api::model::{
    CLONE_LABEL, CloneStep, ClusterVolume, Message, Node, NodeState, RecordKind, RestoreStep,
    StackClone,
};
use api::proto::agent_client::AgentClient;
use api::proto::{AgentRemoveVolumeRequest, AgentVolumesRequest};
use api::state::{Event, Op, State};
use planner::clone::find;
use planner::clone::job::{Job, LOOK_MS, advance, candidates, end, obstacle};
use planner::jobs::agenda::History;
use planner::jobs::failure::{Cause, Failure, Outcome};
use scheduler::volumes::{observe, put, restores};
use std::collections::BTreeSet;
use std::time::Duration;
/// Time for which a failed copy keeps its record, so that its client reads the reason.
const RESULT_TIME: Duration = Duration::from_secs(2);

impl Work for Job {
    const SETTLE_MS: u64 = 100;

    fn matters(event: &Event, is_used: bool) -> bool {
        matches!(event, Event::Record(key, ..) if key.kind == RecordKind::StackClone)
            || crate::jobs::brings_policies(event)
            || is_used && matches!(event, Event::Volume(..) | Event::Payload(..))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        match self {
            Self::Advance(name) => Ok(leader
                .commit(|state, now| advance(state, name, now))
                .await?),
            Self::Try(name) => {
                let verdicts = trial::run(
                    leader,
                    name,
                    find(&state, name).ok_or_else(Failure::outdated)?,
                )
                .await;
                Ok(leader
                    .commit(|state, now| match advance(state, name, now) {
                        ops if ops.is_empty() => {
                            end(state, name, Message::default(), &verdicts, now)
                        }
                        // A drain may have killed the check.
                        interrupted => interrupted,
                    })
                    .await?)
            }
            Self::Clear(name) => {
                clear(
                    leader,
                    name,
                    find(&state, name).ok_or_else(Failure::outdated)?,
                )
                .await
            }
            Self::Rehearse(stack) => rehearsal::begin(leader, &state, stack).await,
        }
    }
}

/// Removes the volumes that have a copy's label, and then its record. Those on which a user may have worked go to the bin.
async fn clear(leader: &Leader, name: &str, clone: &StackClone) -> Outcome {
    let volumes = |state: &State| {
        Vec::from_iter(
            clone
                .volumes
                .iter()
                .filter_map(|own| state.volumes().get(own.name.as_str()).cloned()),
        )
    };
    let cancel = |state: &State, _| {
        let open = BTreeSet::from_iter(
            volumes(state)
                .iter()
                .filter_map(|volume| {
                    volume
                        .restoring()
                        .filter(|restore| restore.step < RestoreStep::Switching)
                })
                .map(|restore| restore.id),
        );
        open.into_iter()
            .flat_map(|id| restores::cancel(&observe(state), id))
            .map(put)
            .collect()
    };
    leader.commit(cancel).await?;
    let is_idle = |state: &State| {
        state.services_of_stack(name).next().is_none()
            && volumes(state)
                .iter()
                .all(|volume| volume.restoring().is_none() && volume.moving().is_none())
    };
    if !leader
        .wait_until(Duration::from_millis(LOOK_MS), is_idle)
        .await
    {
        return Ok(());
    }
    let state = leader.read(State::clone).await?;
    for node in state
        .nodes()
        .values()
        .filter(|node| node.status.state != NodeState::Down)
    {
        remove_volumes(leader, node, clone).await?;
    }
    if let Some(reason) = obstacle(&state, clone) {
        return Err(Failure::new(Cause::Other, reason));
    }
    if !clone.failure.is_empty() {
        tokio::time::sleep(RESULT_TIME).await;
    }
    let forget = |state: &State, _| {
        let gone = volumes(state).into_iter().filter(|volume| {
            state
                .nodes()
                .values()
                .all(|node| !node.description.volumes.contains(&volume.name))
        });
        let emptied = gone.map(|volume| {
            put(ClusterVolume {
                name: volume.name.clone(),
                meta: volume.meta,
                ..ClusterVolume::default()
            })
        });
        // Only a user's removal has no reason.
        let last = match clone.is_used && !clone.failure.is_empty() {
            true => state.put_record(
                name,
                StackClone {
                    step: CloneStep::Expired,
                    volumes: Vec::new(),
                    route: None,
                    ..clone.clone()
                },
            ),
            false => Op::remove_record::<StackClone>(name),
        };
        emptied.chain([last]).collect()
    };
    Ok(leader.commit(forget).await?)
}

async fn remove_volumes(leader: &Leader, node: &Node, clone: &StackClone) -> Outcome {
    let (names, mut client) = (
        candidates(node, clone),
        AgentClient::new(leader.local.dialer.node(&address(node), node.id)),
    );
    if names.is_empty() {
        return Ok(());
    }
    let listed = client
        .list_volumes(AgentVolumesRequest {
            names,
            without_sizes: true,
            in_bin: false,
        })
        .await?
        .into_inner()
        .volumes;
    for volume in listed
        .into_iter()
        .filter(|volume| volume.labels.get(CLONE_LABEL) == Some(&clone.id.to_string()))
    {
        let is_permanent = !clone.is_used;
        client
            .remove_volume(AgentRemoveVolumeRequest {
                name: volume.name.clone(),
                is_permanent,
            })
            .await?;
        leader
            .wait_for_report(node.id, |known| !known.volumes.contains(&volume.name))
            .await;
    }
    Ok(())
}
