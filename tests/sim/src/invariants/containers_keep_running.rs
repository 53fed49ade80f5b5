//! A running container is stopped only for a reason: a change by a user, a node that is lost or drained, a promotion, a restore, a failed update, or
//! an expired lease. Restarts of daemons and managers stop none.

use super::{Excused, Invariant};
use crate::observation::Observation;
use api::model::{Availability, MoveStep, NodeState, ServiceMode, Task, TaskState};
use api::state::{Op, State as Cluster};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub struct State;

impl Invariant for State {
    fn name(&self) -> &'static str {
        "containers keep running"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        _: &mut Excused,
    ) -> Result<(), String> {
        match observation {
            Observation::ContainerStopped {
                node,
                task,
                desired,
            } => match desired {
                Some(Some(desired)) if *desired <= TaskState::Running => Err(format!(
                    "node {node} stops task {task}, whose desired state is {desired:?}"
                )),
                None => Err(format!(
                    "node {node} stops task {task} before it has assignments from a manager"
                )),
                Some(_) => Ok(()),
            },
            Observation::Decided { state, decision } => {
                for op in decision.transactions.iter().flat_map(|t| &t.ops) {
                    let id = match op {
                        Op::SetTaskDesired { id, desired } if *desired > TaskState::Running => id,
                        Op::RemoveTask(id) => id,
                        _ => continue,
                    };
                    let task = state.tasks().get(id).filter(|task| task.is_running());
                    if let Some(task) = task.filter(|task| !has_reason_to_end(state, task)) {
                        return Err(format!(
                            "the scheduler stops {} without a reason",
                            task.name()
                        ));
                    }
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Returns true if there is a reason to end a task.
fn has_reason_to_end(state: &Cluster, task: &Task) -> bool {
    let Some(service) = state.services().get(&task.service) else {
        return true;
    };
    let node = task.node.and_then(|id| state.nodes().get(&id));
    let is_unserved = || {
        !state
            .tasks_of_service(service.id)
            .any(|task| state.is_ready(task))
    };
    let is_node_unavailable = node.is_none_or(|node| {
        let is_overdue = node.status.silent_ms >= state.replace_after_ms(task);
        (node.status.state == NodeState::Down && (is_overdue || is_unserved()))
            || node.spec.availability == Availability::Drain
    });
    let others = || {
        let all = state.tasks_of_service(service.id);
        all.filter(|other| other.id != task.id && other.desired < TaskState::Remove)
    };
    let replicas = state.desired_tasks(service);
    let slots: BTreeSet<u32> = others()
        .map(|other| other.slot)
        .chain([task.slot])
        .collect();
    let is_twin = |other: &Task| {
        let is_live = !other.status.state.is_ended() && other.desired == TaskState::Running;
        is_live && other.slot == task.slot
    };
    // After a change of the mode, a node may have several tasks.
    let is_surplus = || {
        service.spec.mode == ServiceMode::Global && others().any(|other| other.node == task.node)
    };
    let is_promoted = crate::standby::is_database(&task.service_name)
        && state.volumes().values().any(|volume| {
            let last = volume.last_move.as_ref();
            volume.restoring().is_some()
                || last.is_some_and(|last| {
                    last.step != MoveStep::Undone && Some(last.from) == task.node
                })
        });
    // The slot returns to the revision that has worked.
    let is_of_failed_update = service.proven.is_some() && !task.is_ready();
    is_node_unavailable
        || is_of_failed_update
        || is_promoted
        || is_surplus()
        || !state.is_current(service, task)
        || slots.len() > usize::try_from(replicas).unwrap_or(usize::MAX)
        || others().any(|other| is_twin(other))
}
