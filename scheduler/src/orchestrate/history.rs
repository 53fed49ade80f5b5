//! Limits the records of ended tasks that a slot keeps.

use super::plan::Plan;
use super::{restart, slot};
use crate::view::{Condition, Slot, TaskView};
use api::model::{Task, TaskState, Timestamp};
use api::state::Op;
use std::collections::BTreeSet;

/// Removes the oldest ended tasks of a slot. The slot keeps as many as the cluster's `task_history` says, at least the
/// last one, those that the restart policy counts, and the first of a crash loop. `has_successor`: the slot has a live
/// task, or this pass requests one.
pub(super) fn trim(
    slot: &Slot<'_, '_>,
    task_history: u32,
    has_successor: bool,
    now: Timestamp,
    plan: &mut Plan<'_, '_>,
) {
    #[cfg(feature = "sabotage")]
    if api::sabotage::has(api::sabotage::Bug::HistoryUnbounded) {
        return;
    }
    let ends = slot::ends(slot.tasks, has_successor, now);
    let policy = &plan.service.service.spec.template.restart;
    let history = usize::try_from(task_history).unwrap_or(usize::MAX).max(1);
    // Rejected successors of a task that stays after all would later pass for the slot's last task.
    let stays = |t: &&TaskView<'_>| {
        t.task.is_ready()
            && t.is_current
            && t.condition == Some(Condition::Ready)
            && !plan.update.moves(t.task)
    };
    let staying = slot.tasks.iter().find(stays).map(|t| t.task.meta);
    let is_abandoned = |task: &Task| {
        task.status.state == TaskState::Rejected
            && staying.is_some_and(|meta| task.meta.created_at > meta.created_at)
    };
    let needed = restart::needed_history(policy, &ends).into_iter();
    let kept: BTreeSet<usize> = needed.chain(restart::first_failure(&ends)).collect();
    for (index, end) in ends.iter().enumerate() {
        if (index < history || kept.contains(&index)) && !is_abandoned(end.task) {
            continue;
        }
        if end.is_unrecorded() {
            plan.forget(end.task.id);
        }
        plan.ops.push(Op::RemoveTask(end.task.id));
    }
}
