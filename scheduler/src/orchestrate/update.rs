//! Rolling update of a service, by the settings `update_config` and `rollback_config`.
//!
//! The progress follows from the tasks: a slot is being updated while it is between two tasks, or while its new task isn't
//! ready, or has been ready for less than the delay. At most `parallelism` slots are. So a version that fails
//! costs the service these tasks, not more. [`super::rollout`] decides whether the update goes on.

use super::plan::TaskRequest;
use crate::members::Down;
use crate::traffic::{self, Stage};
use crate::view::ServiceTasks;
use api::model::{Message, Service, Task, TaskMove, UpdateOrder, UpdatePolicy};
use api::state::State;
use std::collections::BTreeSet;

/// State of a service's update, collected while its slots are planned.
pub(crate) struct RollingUpdate<'a> {
    /// Number of slots that may be updated at the same time.
    parallelism: u32,
    pub(super) starts_first: bool,
    /// Present while the service runs in two versions. All its slots are then updated at once.
    pub(super) stage: Option<Stage>,
    /// Number of slots that are being updated.
    pub(super) in_progress: u32,
    is_slot_blocked: bool,
    /// Requests for the successors of ready tasks.
    pub(super) outdated: Vec<TaskRequest<'a>>,
    moves: &'a [TaskMove],
    pub(super) has_stopped_first: bool,
    /// Slots whose tasks end without a successor.
    pub(super) ending: BTreeSet<u32>,
    /// Number of slots whose new task fails, which doesn't hold up the others.
    pub(super) accepted_failures: u32,
    /// Number of further replicas that may stop; see [`crate::members`].
    spare: usize,
    /// Reason why none may.
    pub(super) waits_for_members: Option<Message>,
}

/// Outcome of placing a service's tasks.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Placed {
    /// Number of tasks that got a node.
    pub count: u32,
    /// Number of successors in the update that got no node.
    pub stuck: u32,
}

/// Returns the settings that apply to a service's current update.
pub(crate) fn update_policy(service: &Service) -> &UpdatePolicy {
    let status = service.update.as_ref();
    if status.is_some_and(|status| status.state.is_rollback()) {
        &service.spec.rollback
    } else {
        &service.spec.update
    }
}

/// Returns true if a service's new tasks start before the old ones end. An exclusive service never has two tasks in a slot,
/// two tasks can't have one address, and a job's tasks serve nobody.
pub(crate) fn starts_first(state: &State, service: &Service) -> bool {
    if traffic::stage(state, service).is_some() {
        return true;
    }
    let spec = &service.spec;
    // A finished rollback has no say in a later drain.
    let is_open = service
        .update
        .as_ref()
        .is_some_and(|update| !update.state.has_ended());
    let policy = if is_open {
        update_policy(service)
    } else {
        &spec.update
    };
    // Without `rollback_config`, the rollback interrupts a service no more than its update.
    let policy = if policy.is_default() {
        &spec.update
    } else {
        policy
    };
    policy.order == UpdateOrder::StartFirst
        && !spec.template.disconnect.exclusive
        && !spec.job
        && service.own_addresses().next().is_none()
        && !traffic::lacks_memory(state, service)
}

impl<'a> RollingUpdate<'a> {
    pub fn new(state: &State, tasks: ServiceTasks<'_, 'a>) -> Self {
        let service: &'a Service = tasks.service;
        let policy = update_policy(service);
        let down = Down::of(state, tasks, policy);
        let is_rollback = service
            .update
            .iter()
            .any(|update| update.state.is_rollback());
        let spec = &service.spec;
        let stage = traffic::stage(state, service);
        Self {
            parallelism: match policy.parallelism {
                #[cfg(feature = "sabotage")]
                _ if api::sabotage::has(api::sabotage::Bug::UpdateUnlimited) => u32::MAX,
                0 => u32::MAX,
                _ if spec.job || stage.is_some() => u32::MAX,
                parallelism => parallelism,
            },
            starts_first: starts_first(state, service),
            stage,
            moves: service.update.as_ref().map_or(&[], |update| &update.moves),
            has_stopped_first: false,
            in_progress: 0,
            is_slot_blocked: false,
            outdated: Vec::new(),
            ending: BTreeSet::new(),
            accepted_failures: 0,
            spare: down.as_ref().map_or(usize::MAX, Down::spare),
            waits_for_members: down.and_then(|down| down.update_message(state, is_rollback)),
        }
    }

    /// Returns true if one more replica may stop, and counts it.
    pub fn take_spare(&mut self) -> bool {
        self.spare
            .checked_sub(1)
            .map(|left| self.spare = left)
            .is_some()
    }

    /// Leaves out a slot whose tasks end without a successor.
    pub fn leave_out(&mut self, slot: u32) {
        self.ending.insert(slot);
    }

    /// Returns true if a new task starts before the old one ends.
    pub fn starts_first(&self) -> bool {
        self.starts_first
    }

    /// Counts the current slot as being updated.
    pub fn block(&mut self) {
        self.is_slot_blocked = true;
    }

    /// Ends the planning of a slot.
    pub fn end_slot(&mut self) {
        self.in_progress = self
            .in_progress
            .saturating_add(u32::from(std::mem::take(&mut self.is_slot_blocked)));
    }

    /// Notes the request for the successor of a ready task, which waits for its turn.
    pub fn add_outdated(&mut self, request: TaskRequest<'a>) {
        self.outdated.push(request);
    }

    /// Notes that a ready task was stopped before its successor started.
    pub fn note_stop(&mut self) {
        self.has_stopped_first = true;
    }

    /// Returns the step of the current rebalance that concerns a slot.
    pub fn move_of(&self, slot: u32) -> Option<&'a TaskMove> {
        let at = self.moves.binary_search_by_key(&slot, |step| step.slot);
        self.moves.get(at.ok()?)
    }

    /// Returns true if the current rebalance replaces a task.
    pub fn moves(&self, task: &Task) -> bool {
        self.move_of(task.slot)
            .is_some_and(|step| step.task == task.id)
    }

    pub fn is_rebalance(&self) -> bool {
        !self.moves.is_empty()
    }

    /// Returns true if tasks wait for their turn.
    pub fn has_outdated(&self) -> bool {
        !self.outdated.is_empty()
    }

    /// Returns true if a pass has given nodes to as many tasks as may be updated at the same time.
    pub fn is_exhausted_by(&self, placed: Placed) -> bool {
        placed.count >= self.parallelism
    }

    /// Returns the requests for the successors whose turn has come.
    pub fn next_to_replace(mut self, placed: Placed) -> Vec<TaskRequest<'a>> {
        let busy = self.in_progress.saturating_add(placed.count);
        let busy = busy.saturating_add(placed.stuck);
        let free = self
            .parallelism
            .saturating_sub(busy.saturating_sub(self.accepted_failures));
        self.outdated
            .truncate(usize::try_from(free).unwrap_or(usize::MAX).min(self.spare));
        self.outdated
    }
}
