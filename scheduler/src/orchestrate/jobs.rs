//! Limits the number of a job's slots that work at the same time, and decides when a job that others wait for has failed.
//!
//! A slot works from its first task of the current configuration until the restart policy allows no further one.

use super::plan::Plan;
use super::restart::{self, Restart, TaskEnd};
use super::rollout::Pause;
use super::{scheduled, slot};
use crate::slot_status::failure_reason;
use crate::view::{Condition, ServiceTasks, Slot};
use api::model::{FailureCause, RELEASE_PATIENCE_MS, Service, TaskState, Timestamp};
use api::state::State;

/// Number of slots that may begin to work in this pass.
pub(super) struct Turns(Option<usize>);

impl Turns {
    pub fn new(tasks: &ServiceTasks<'_, '_>, now: Timestamp) -> Self {
        let spec = &tasks.service.spec;
        Self(spec.max_concurrent.filter(|_| spec.job).map(|most| {
            let slots = tasks.used_slots();
            let working = slots.filter(|slot| works(tasks.service, slot, now)).count();
            (most as usize).saturating_sub(working)
        }))
    }

    /// Returns true if a further slot may begin, and counts it.
    pub fn take(&mut self) -> bool {
        match &mut self.0 {
            None => true,
            Some(0) => false,
            Some(free) => {
                *free -= 1;
                true
            }
        }
    }

    /// Returns false if a slot of an earlier run has to wait before it runs again.
    pub fn admits(&mut self, slot: &Slot<'_, '_>) -> bool {
        self.0.is_none() || !waits(slot) || self.take()
    }
}

fn has_ended(slot: &Slot<'_, '_>) -> bool {
    slot.tasks.iter().all(|t| t.task.status.state.is_ended())
}

/// Returns true if a slot's tasks have ended, and the last one had an earlier configuration.
fn waits(slot: &Slot<'_, '_>) -> bool {
    has_ended(slot) && slot.tasks.first().is_some_and(|last| !last.is_current)
}

fn works(service: &Service, slot: &Slot<'_, '_>, now: Timestamp) -> bool {
    let is_final = || {
        let ends = slot::ends(slot.tasks, false, now);
        matches!(
            restart::decide(&service.spec, &ends, now),
            Restart::Never { .. }
        )
    };
    scheduled::outcome(service, slot, now).is_none()
        && (!has_ended(slot) || !(waits(slot) || is_final()))
}

/// Plans a job that gets no further task. A task is left to finish unless it has to leave its node: it may be amid a migration.
pub(super) fn halted<'v, 'a>(state: &'a State, job: ServiceTasks<'v, 'a>) -> Plan<'v, 'a> {
    let mut plan = Plan::new(state, job);
    for view in job.tasks.iter().filter(|t| !t.task.status.state.is_ended()) {
        let stays = matches!(
            view.condition,
            Some(Condition::Ready | Condition::Unknown | Condition::Away)
        );
        if !stays || view.task.is_prefetch() {
            let op = plan.end(view, TaskState::Shutdown);
            plan.ops.extend(op);
        }
    }
    plan
}

/// Returns the failure of a job that other services wait for.
pub(super) fn failure(plan: &Plan<'_, '_>, now: Timestamp) -> Option<Pause> {
    let job: &Service = plan.service.service;
    if !job.spec.job || job.spec.schedule.is_some() {
        return None;
    }
    let mut slots = plan.service.used_slots();
    let failure = slots.find_map(|slot| slot_failure(plan.state, job, &slot, now))?;
    plan.state.is_awaited_job(job).then_some(failure)
}

fn slot_failure(
    state: &State,
    job: &Service,
    slot: &Slot<'_, '_>,
    now: Timestamp,
) -> Option<Pause> {
    let own = || slot.tasks.iter().filter(|t| t.is_current).map(|t| t.task);
    let mut tried = own().filter(|task| task.status.state >= TaskState::Starting);
    let last = tried.next()?;
    let is_final = match last.status.state {
        TaskState::Rejected if tried.next()?.status.state == TaskState::Rejected => false,
        TaskState::Failed if last.has_exited() => {
            let restart = restart::decide(&job.spec, &slot::ends(slot.tasks, false, now), now);
            let first_at = own().next_back()?.meta.created_at;
            let since = first_at.min(dependencies_ready_at(state, job).unwrap_or(first_at));
            let end = TaskEnd::of(last, true, false, now)?;
            let is_overdue = job.spec.gives_up && end.at.since_ms(since) >= RELEASE_PATIENCE_MS;
            (is_overdue || matches!(restart, Restart::Never { .. })).then_some(true)?
        }
        _ => return None,
    };
    Some(Pause {
        reason: failure_reason(last),
        cause: FailureCause::Job,
        is_final,
    })
}

/// Returns the time since which all services that a job depends on are ready. None if it depends on none, or one is not.
fn dependencies_ready_at(state: &State, job: &Service) -> Option<Timestamp> {
    let others = job.spec.depends_on.iter();
    let others = others.filter_map(|on| state.service_by_name(&on.service));
    let times = others.filter(|other| !other.spec.job).map(|other| {
        let ready = state.tasks_of_service(other.id);
        let ready = ready.filter(|task| state.is_ready(task));
        ready.map(|task| task.meta.updated_at).max()
    });
    times.collect::<Option<Vec<_>>>()?.into_iter().max()
}
