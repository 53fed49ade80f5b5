//! Reads from a service's plan how far its update has replaced the tasks. The judge decides whether the new ones work.

use super::plan::{Plan, TaskRequest};
use super::slot;
use crate::view::{Condition, Slot, is_live};
use api::model::{TaskState, Timestamp, UpdatePolicy};

/// Counts the slots whose new task has been ready for less than `delay` as being updated.
pub(super) fn apply_delay(
    plan: &mut Plan<'_, '_>,
    policy: &UpdatePolicy,
    started_at: Timestamp,
    now: Timestamp,
) {
    if !plan.update.has_outdated() || plan.service.service.spec.job {
        return;
    }
    // The last change of a running task is that it became ready. An earlier leader's clock may have been ahead.
    let ends: Vec<Timestamp> = kept_slots(plan)
        .filter_map(|slot| ready_since(plan, &slot))
        .filter(|since| (started_at..=now).contains(since))
        .map(|since| since.plus_ms(policy.delay_ms))
        .filter(|end| *end > now)
        .collect();
    for end in ends {
        plan.update.in_progress = plan.update.in_progress.saturating_add(1);
        plan.wake_at(end);
    }
}

/// Returns true if an update has no task left to replace or to place.
pub(super) fn is_finished(plan: &Plan<'_, '_>, started_at: Timestamp) -> bool {
    let service = plan.service.service;
    let has_new_task = !service.spec.job && kept_slots(plan).any(|slot| has_run(plan, &slot));
    // The last revision that worked is needed until a new task has run.
    let needs_new_task = service.proven.is_some() && plan.state.desired_tasks(service) > 0;
    // An update of tasks that kept failing has stopped none, and still has to place the first new one.
    let is_untried = !has_new_task
        && !service.spec.job
        && plan.service.tasks.iter().any(|view| view.task.has_exited());

    !plan.update.has_outdated()
        && plan.update.in_progress <= plan.update.accepted_failures
        && (has_new_task || !needs_new_task)
        && (service.spec.job || !kept_slots(plan).any(|slot| awaits_report(&slot)))
        && !plan.requests.iter().any(|request| {
            is_awaited(request, is_untried) || returns_to_its_data(plan, request, started_at)
        })
}

fn kept_slots<'p, 'v, 'a>(plan: &'p Plan<'v, 'a>) -> impl Iterator<Item = Slot<'v, 'a>> + 'p {
    plan.service
        .used_slots()
        .filter(|slot| !plan.update.ending.contains(&slot.number))
}

/// Returns the time since which a slot has a ready task that the update keeps.
fn ready_since(plan: &Plan<'_, '_>, slot: &Slot<'_, '_>) -> Option<Timestamp> {
    let ready = slot.tasks.iter().find(|view| {
        view.is_current
            && !plan.update.moves(view.task)
            && is_live(view.task)
            && view.task.is_ready()
    })?;
    Some(ready.task.meta.updated_at)
}

/// Returns true if a new task of a slot is ready or has completed.
fn has_run(plan: &Plan<'_, '_>, slot: &Slot<'_, '_>) -> bool {
    let has_completed = slot
        .tasks
        .iter()
        .any(|view| view.is_current && view.task.status.state == TaskState::Complete);
    has_completed || ready_since(plan, slot).is_some()
}

/// Returns true if a slot's node may still have to report the end of a task to a new leader, or to start the next one.
fn awaits_report(slot: &Slot<'_, '_>) -> bool {
    slot::last_on_node(slot).is_some_and(|last| last.condition == Some(Condition::Unknown))
}

/// Returns false for a task that has waited for a node since before the update, and so has nothing to do with it.
fn is_awaited(request: &TaskRequest<'_>, is_untried: bool) -> bool {
    !request.is_idle
        && !request.optional
        && (request.pending.is_none() || request.is_update || is_untried)
}

/// Returns true if a slot with data has lost its old task during the update, and may only be able to run the revision that worked.
fn returns_to_its_data(
    plan: &Plan<'_, '_>,
    request: &TaskRequest<'_>,
    started_at: Timestamp,
) -> bool {
    let mounts = &plan.service.service.spec.template.container.mounts;
    if !request.attempt.is_proven || !mounts.iter().any(|mount| mount.is_writable_data()) {
        return false;
    }
    let tasks = plan.service.tasks.iter().map(|view| view.task);
    tasks.filter(|task| task.slot == request.slot).any(|task| {
        let node = task.node.and_then(|id| plan.state.nodes().get(&id));
        node.is_some_and(|node| node.status.since.max(task.meta.updated_at) > started_at)
    })
}
