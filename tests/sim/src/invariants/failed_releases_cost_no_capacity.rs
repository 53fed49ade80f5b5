//! A failed release costs no capacity for good: a slot without data returns to the last revision that worked, and doesn't get
//! the failed one again. [`super::converges`] checks that its task then runs.

use super::Invariant;
use crate::observation::Observation;
use api::model::{FailureAction, Service, ServiceId, Task, TaskState, Timestamp};
use api::state::{Event, State as Cluster};
use std::collections::BTreeMap;

/// Failures in one slot and one update. A second task may have been on its way when the first one failed.
const FAILURES_MAX: u32 = 2;

/// Number of early failures by service, start of the update and slot.
#[derive(Debug, Default)]
pub struct State(BTreeMap<(ServiceId, Timestamp, u32), u32>);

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

impl Invariant for State {
    fn name(&self) -> &'static str {
        "failed releases cost no capacity"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        first: bool,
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
            // An earlier revision of the same series may have had data in the slot.
            let is_new = !old.status.state.is_ended()
                && has_failed_early(service, task)
                && service.may_return(task.slot);
            let Some(since) = since.filter(|_| is_new) else {
                continue;
            };
            let count = self.0.entry((service.id, since, task.slot)).or_default();
            *count += 1;
            if *count > FAILURES_MAX {
                return Err(format!(
                    "{} has failed {count} times with a new revision, although an earlier one worked",
                    task.name()
                ));
            }
        }
        Ok(())
    }
}
