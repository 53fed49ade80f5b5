//! Orchestrator of services that a user has stopped.
//!
//! Their tasks end, and keep their records. So each slot keeps its number, its node and its volumes without a name, and a job
//! that has completed doesn't run again after the start. An open update rests until then.

use super::plan::Plan;
use crate::view::ServiceTasks;
use api::model::{Service, TaskState};
use api::state::State;

/// Returns true if [`plan`] applies. A scheduled job ends its runs instead, and a service with 0 replicas removes its slots.
pub(super) fn keeps_slots(service: &Service) -> bool {
    service.is_stopped()
        && service.spec.schedule.is_none()
        && service.spec.mode.replicas() != Some(0)
}

/// Plans a stopped service.
pub(super) fn plan<'v, 'a>(state: &'a State, service: ServiceTasks<'v, 'a>) -> Plan<'v, 'a> {
    let mut plan = Plan::new(state, service);
    for view in service.tasks {
        if !view.task.status.state.is_ended() {
            let op = plan.end(view, TaskState::Shutdown);
            plan.ops.extend(op);
        }
    }
    plan
}
