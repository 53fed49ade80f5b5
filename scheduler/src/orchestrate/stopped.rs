//! Orchestrator of services that a user has stopped.
//!
//! Their tasks end, and keep their records. So each slot keeps its number, its node and its volumes without a name, and a job
//! that has completed doesn't run again after the start. An open update rests until then.

use super::plan::Plan;
use crate::view::{ServiceTasks, TaskView};
use api::model::{NodeState, Service, Task, TaskState};
use api::state::State;
use std::collections::BTreeSet;

/// Returns true if [`plan`] applies. A scheduled job ends its runs instead, and a service with 0 replicas removes its slots.
pub(super) fn keeps_slots(service: &Service) -> bool {
    service.is_stopped()
        && service.spec.schedule.is_none()
        && service.spec.mode.replicas() != Some(0)
}

/// Plans a stopped service. Its ready tasks run until its stopped clients have ended, whose last writes would fail otherwise.
pub(super) fn plan<'v, 'a>(state: &'a State, service: ServiceTasks<'v, 'a>) -> Plan<'v, 'a> {
    let mut plan = Plan::new(state, service);
    let open: Vec<&TaskView<'a>> = service
        .tasks
        .iter()
        .filter(|view| !view.task.status.state.is_ended())
        .collect();
    let is_needed = !open.is_empty() && has_stopping_client(state, service.service);
    for view in open {
        if !(is_needed && view.task.is_running()) {
            let op = plan.end(view, TaskState::Shutdown);
            plan.ops.extend(op);
        }
    }
    plan
}

/// Returns true if a stopped service with a container depends on this one, directly or through others.
fn has_stopping_client(state: &State, service: &Service) -> bool {
    let Some(stack) = &service.spec.stack else {
        return false;
    };
    let mut clients = BTreeSet::new();
    let mut unvisited = vec![service.spec.name.as_str()];
    let mut is_found = false;
    while let Some(name) = unvisited.pop() {
        for other in state.services_of_stack(stack) {
            let is_client = other.spec.depends_on.iter().any(|on| on.service == name);
            if !is_client || !clients.insert(other.id) {
                continue;
            }
            unvisited.push(&other.spec.name);
            is_found |= other.is_stopped()
                && state
                    .tasks_of_service(other.id)
                    .any(|task| has_container(state, task));
        }
    }
    // Services in a cycle would wait for each other for ever.
    is_found && !clients.contains(&service.id)
}

fn has_container(state: &State, task: &Task) -> bool {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    task.has_started()
        && !task.status.state.is_ended()
        && node.is_some_and(|node| node.status.state != NodeState::Down)
}
