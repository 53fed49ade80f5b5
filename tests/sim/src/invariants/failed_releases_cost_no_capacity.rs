//! A failed release costs no capacity for good: a slot without data returns to the last revision that worked, and doesn't get
//! the failed one again. [`super::converges`] checks that its task then runs.

use super::{Exception, Excused, Invariant};
use crate::observation::Observation;
use api::model::{
    FailureAction, START_TIME_MS, Service, ServiceId, Task, TaskState, Timestamp, WARM_UP_MS,
};
use api::state::{Event, State as Cluster};
use std::collections::{BTreeMap, BTreeSet};

/// A service, the start of its update, and a slot.
type Slot = (ServiceId, Timestamp, u32);

#[derive(Debug, Default)]
pub struct State {
    /// Number of early failures in slots that may return.
    failures: BTreeMap<Slot, u32>,
    /// Other slots that have had an early failure.
    with_data: BTreeSet<Slot>,
}

/// Returns the start of an update that no task may fail again and again.
fn strict_update(state: &Cluster, service: &Service) -> Option<Timestamp> {
    let (spec, update) = (&service.spec, service.update.as_ref()?);
    state.fallback(service)?;
    (spec.update.failure_action != FailureAction::Continue
        && spec.update.max_failure_permille == 0
        && spec.template.container.mounts.is_empty()
        && !update.state.is_rollback())
    .then_some(update.started_at)
}

fn has_failed_early(service: &Service, task: &Task) -> bool {
    let is_early = |ms| ms < service.spec.update.monitor_ms;
    task.template_revision == service.template_revision
        && task.status.state == TaskState::Failed
        && task.has_exited()
        && task.status.ready_ms.is_none_or(is_early)
}

/// Returns true if a task was created while another service of its stack, with a volume, had the time to start after a change.
fn has_met_starting_database(state: &Cluster, service: &Service, task: &Task) -> bool {
    let stack = service.spec.stack.iter();
    stack
        .flat_map(|stack| state.services_of_stack(stack))
        .filter(|other| other.id != service.id && !other.spec.template.container.mounts.is_empty())
        .any(|other| {
            let changed_at = match &other.update {
                Some(update) if !update.state.has_ended() => return true,
                Some(update) => update.ended_at,
                None if awaits_first_start(state, other) => return true,
                None => other.meta.created_at,
            };
            task.meta.created_at < changed_at.plus_ms(START_TIME_MS + WARM_UP_MS)
        })
}

/// Returns true if a node has the task of a new service, and has not started it. Its time to start counts only from then.
fn awaits_first_start(state: &Cluster, service: &Service) -> bool {
    let has_node = state
        .tasks_of_service(service.id)
        .any(|task| task.node.is_some());
    let has_started = state
        .tasks_of_service(service.id)
        .any(|task| task.status.state >= TaskState::Running);
    has_node && !has_started
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "failed releases cost no capacity"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
        excused: &mut Excused,
    ) -> Result<(), String> {
        let Observation::Applied {
            outcome: Ok(events),
            state,
            ..
        } = observation
        else {
            return Ok(());
        };
        for event in events.iter().filter(|_| first) {
            let Event::Task(_, Some(old), Some(task)) = event else {
                continue;
            };
            let Some(service) = state.services().get(&task.service) else {
                continue;
            };
            let since = strict_update(state, service).filter(|at| task.meta.created_at >= *at);
            let is_new = !old.status.state.is_ended() && has_failed_early(service, task);
            let Some(since) = since.filter(|_| is_new) else {
                continue;
            };
            let count = self
                .failures
                .entry((service.id, since, task.slot))
                .or_default();
            if !service.may_return(task.slot) {
                if !self.with_data.insert((service.id, since, task.slot)) {
                    excused.note(Exception::SlotHasWrittenData);
                }
                continue;
            }
            let has_met_database = has_met_starting_database(state, service, task);
            if excused.by(Exception::DatabaseIsStarting, has_met_database) {
                continue;
            }
            *count += 1;
            if *count > 1 && !excused.by(Exception::SecondTaskWasOnItsWay, *count == 2) {
                return Err(format!(
                    "{} has failed {count} times with a new revision, although an earlier one worked",
                    task.name()
                ));
            }
        }
        Ok(())
    }
}
