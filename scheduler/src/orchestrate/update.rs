//! Rolling update of a service, by the settings `update_config` and `rollback_config`.
//!
//! The progress follows from the tasks: a slot is being updated while it is between two tasks, or while its new task isn't
//! ready, or has been ready for less than the delay. At most `parallelism` slots are. So a version that fails
//! costs the service these tasks, not more. [`super::rollout`] decides whether the update goes on.

use super::plan::{Plan, TaskRequest};
use super::slot;
use crate::members::Down;
use crate::view::{Condition, ServiceTasks, Slot, TaskView, is_live};
use api::message;
use api::model::{
    DependencyCondition, Message, RestartCondition, Service, Task, TaskMove, TaskState, Timestamp,
    UpdateOrder, UpdatePolicy, UpdateState,
};
use api::state::State;
use std::collections::BTreeSet;

/// Number of refusals by different nodes that count as a failure. A slot remembers at least as many tasks.
const REFUSALS_MAX: usize = 5;
/// Longest life of a task whose end a starting database explains. A second attempt of a longer one would prolong an outage.
const QUICK_END_MS: u64 = 20_000;

/// State of a service's update, collected while its slots are planned.
pub(crate) struct RollingUpdate<'a> {
    /// Number of slots that may be updated at the same time.
    parallelism: u32,
    pub(super) starts_first: bool,
    /// Number of slots that are being updated.
    pub(super) in_progress: u32,
    is_slot_blocked: bool,
    /// Requests for the successors of ready tasks.
    pub(super) outdated: Vec<TaskRequest<'a>>,
    moves: &'a [TaskMove],
    pub(super) has_stopped_first: bool,
    /// Slots whose tasks end without a successor.
    ending: BTreeSet<u32>,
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
pub(super) fn policy(service: &Service) -> &UpdatePolicy {
    let status = service.update.as_ref();
    match status.is_some_and(|status| status.state.is_rollback()) {
        true => &service.spec.rollback,
        false => &service.spec.update,
    }
}

/// Returns true if a service's new tasks start before the old ones end. An exclusive service never has two tasks in a slot,
/// two tasks can't have one address, and a job's tasks serve nobody.
pub(crate) fn starts_first(service: &Service) -> bool {
    let spec = &service.spec;
    // A finished rollback has no say in a later drain.
    let is_open = service
        .update
        .as_ref()
        .is_some_and(|update| !update.state.has_ended());
    let policy = if is_open {
        policy(service)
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
}

impl<'a> RollingUpdate<'a> {
    pub fn new(state: &State, tasks: ServiceTasks<'_, 'a>) -> Self {
        let service: &'a Service = tasks.service;
        let policy = policy(service);
        let down = Down::of(state, tasks, policy);
        let is_rollback = service.update.iter().any(|it| it.state.is_rollback());
        let spec = &service.spec;
        Self {
            parallelism: match policy.parallelism {
                #[cfg(feature = "sabotage")]
                _ if api::sabotage::has(api::sabotage::Bug::UpdateUnlimited) => u32::MAX,
                0 => u32::MAX,
                _ if spec.job => u32::MAX,
                parallelism => parallelism,
            },
            starts_first: starts_first(service),
            moves: service.update.as_ref().map_or(&[], |update| &update.moves),
            has_stopped_first: false,
            in_progress: 0,
            is_slot_blocked: false,
            outdated: Vec::new(),
            ending: BTreeSet::new(),
            accepted_failures: 0,
            spare: down.as_ref().map_or(usize::MAX, Down::spare),
            waits_for_members: down.and_then(|it| it.update_message(state, is_rollback)),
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

/// Slots of a service, as far as they matter to its update.
#[derive(Default)]
pub(super) struct Progress<'a> {
    pub slots: usize,
    /// The last failure in each slot whose new task has failed and not recovered.
    pub failures: Vec<&'a TaskView<'a>>,
    /// Number of slots whose new task has been ready for less than the delay.
    pub delayed: u32,
    /// Time at which the delay or the monitoring of a slot ends next.
    pub next: Option<Timestamp>,
    /// False while a new task is being watched for failures.
    pub is_settled: bool,
    /// True if a new task is ready or has completed.
    pub has_worked: bool,
    /// A failure that has cost its slot the task, in a slot that can return to the last revision that worked.
    pub fatal: Option<&'a TaskView<'a>>,
}

/// Returns the state of the slots in an update that began at `started_at`.
pub(super) fn progress<'v, 'a>(
    plan: &Plan<'v, 'a>,
    policy: &UpdatePolicy,
    started_at: Timestamp,
    now: Timestamp,
) -> Progress<'v>
where
    'a: 'v,
{
    let mut progress = Progress {
        is_settled: true,
        ..Progress::default()
    };
    if plan.service.service.spec.job {
        return progress;
    }
    let has_outdated = !plan.update.outdated.is_empty();
    for slot in plan.service.used_slots() {
        if plan.update.ending.contains(&slot.number) {
            continue;
        }
        progress.slots += 1;
        let mut serving = slot
            .tasks
            .iter()
            .filter(|t| t.is_current && !plan.update.moves(t.task));
        let ready = serving.find(|t| is_live(t.task) && t.task.is_ready());
        // The last change of a task that runs is that it became ready.
        let since = ready.map(|t| t.task.meta.updated_at);
        let has_completed =
            |t: &TaskView<'_>| t.is_current && t.task.status.state == TaskState::Complete;
        progress.has_worked |= ready.is_some() || slot.tasks.iter().any(has_completed);
        let is_over = |ms: u64| {
            let since = since.unwrap_or_default();
            // A leader whose clock was ahead recorded a time in the future.
            since.plus_ms(ms) <= now || since > now
        };
        let mut wake = |ms: u64| {
            let at = since.unwrap_or_default().plus_ms(ms);
            progress.next = Some(progress.next.map_or(at, |next| next.min(at)));
        };
        if since.is_some_and(|since| since >= started_at)
            && !is_over(policy.delay_ms)
            && has_outdated
        {
            progress.delayed += 1;
            wake(policy.delay_ms);
        }
        // After a change of leader, the slot's node may still have to report the task's end, or to start the new one.
        let last = ready.or_else(|| slot::last_on_node(&slot));
        progress.is_settled &= last.is_none_or(|t| t.condition != Some(Condition::Unknown));
        if since.is_some() && is_over(policy.monitor_ms) {
            continue;
        }
        if since.is_some() {
            wake(policy.monitor_ms);
            progress.is_settled = false;
        }
        let failure = last_failure(&slot, plan.service.service, started_at)
            .filter(|failure| !may_lack_database(plan.state, plan.service.service, failure.task));
        progress.failures.extend(failure);
        let returns = plan.fallback.is_some() && plan.service.service.may_return(slot.number);
        let fatal = failure.filter(|failure| returns && is_fatal(&slot, failure));
        progress.fatal = progress.fatal.or(fatal);
    }
    progress
}

/// Returns true if a task has started while its release was still replacing a service with data.
/// Many programs end if their database doesn't answer yet, so that is no failure, and they get another attempt.
fn may_lack_database(state: &State, service: &Service, task: &Task) -> bool {
    let has_ended_quickly =
        task.has_exited() && task.status.at.since_ms(task.meta.created_at) < QUICK_END_MS;
    if !has_ended_quickly || service.spec.template.restart.condition == RestartCondition::None {
        return false;
    }
    let Some(release) = state.revertible_release(service) else {
        return false;
    };
    let watch = &release.watch;
    let mut others = watch
        .changed
        .difference(&watch.built)
        .filter_map(|name| state.service_by_name(name));
    others.any(|other| {
        let container = &other.spec.template.container;
        let is_awaited = service.spec.depends_on.iter().any(|on| {
            on.service == other.spec.name && on.condition == DependencyCondition::Healthy
        });
        let is_client = other
            .spec
            .depends_on
            .iter()
            .any(|on| on.service == service.spec.name);
        let was_starting = other.update.as_ref().is_some_and(|update| {
            update.state == UpdateState::Updating || update.ended_at > task.meta.created_at
        });
        // Two crashing services must not excuse each other.
        let has_crashed = state
            .tasks_of_service(other.id)
            .any(|own| own.has_exited() && own.template_revision == other.template_revision);
        was_starting
            && !has_crashed
            && !(is_awaited || is_client || other.spec.job)
            && super::dependencies::awaited(state, other).is_none()
            && container.image != service.spec.template.container.image
            && container
                .mounts
                .iter()
                .any(|mount| mount.is_writable_data())
    })
}

/// Returns true if another attempt would cost the slot its task again. A rejection costs nothing while the old task runs on.
fn is_fatal(slot: &Slot<'_, '_>, failure: &TaskView<'_>) -> bool {
    let is_before = |old: &TaskView<'_>| old.task.meta.revision <= failure.task.meta.revision;
    failure.task.status.state != TaskState::Rejected
        || slot::last_started(slot)
            .is_some_and(|old| !old.is_current && slot::was_stopped(old) && is_before(old))
}

/// Returns the last failure of a slot's new tasks. That a node refuses a task counts only if it has done so before, or if many
/// have: others may have the image that it lacks.
fn last_failure<'v, 'a>(
    slot: &Slot<'v, 'a>,
    service: &Service,
    started_at: Timestamp,
) -> Option<&'v TaskView<'a>> {
    let policy = policy(service);
    let new = |t: &&TaskView<'_>| t.is_current && t.task.meta.created_at >= started_at;
    let is_early = |t: &TaskView<'_>| {
        let ready_ms = t.task.status.ready_ms;
        ready_ms.is_none_or(|ms| ms < policy.monitor_ms)
    };
    let refused = |t: &&TaskView<'_>| t.task.status.state == TaskState::Rejected;
    let refusals = || slot.tasks.iter().filter(new).filter(refused);
    let is_repeated = |of: &TaskView<'_>| {
        let by_same = refusals().filter(|t| t.task.node == of.task.node);
        by_same.count() > 1 || refusals().count() >= REFUSALS_MAX
    };
    let has_failed = |t: &&TaskView<'_>| match t.task.status.state {
        _ if t.task.status.interrupted => false,
        TaskState::Failed => is_early(t),
        TaskState::Complete => !service.spec.is_done_by(t.task) && is_early(t),
        TaskState::Rejected => is_repeated(t),
        _ => false,
    };
    slot.tasks.iter().filter(new).find(has_failed)
}

/// Returns the reason for a pause or a rollback.
pub(crate) fn reason(task: &Task) -> Message {
    let why = match (task.status.message.as_str(), task.status.exit_code) {
        ("", Some(code)) => message!("exit code {code}"),
        ("", None) => task.status.state.as_str().into(),
        _ => task.message_without_id(),
    };
    why.after(format_args!("task {} failed: ", task.name()))
}
