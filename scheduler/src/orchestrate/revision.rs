//! Chooses between a service's current revision and the last one that worked, for a slot in which nothing runs.
//!
//! | The slot | Gets | If no node can run that now |
//! | --- | --- | --- |
//! | has data that a later revision may have changed | current | |
//! | belongs to an update that has failed for good | proven | |
//! | was emptied by the rollout | current | proven, after 30 s |
//! | has a proven revision that keeps failing | current | proven |
//! | ran the proven revision last, or belongs to a paused update | proven | current |
//! | any other | current | proven, if the slot has run that |
//!
//! So a service that was stopped or scaled to 0 for a migration doesn't start with the old revision while the migration runs.

use super::dependencies;
use super::plan::{Attempt, Plan, TaskRequest, shut_down};
use super::restart::{self, Restart, TaskEnd};
use super::slot;
use crate::view::{Slot, TaskView};
use api::model::{RELEASE_PATIENCE_MS, Service, ServiceSpec, TaskState, Timestamp};
use api::state::{Op, State};
use std::sync::Arc;

/// Number of restarts after which a further early failure shows that a revision no longer works.
const RESTARTS_MAX: u32 = 2;

/// The last revision of a service that worked, and the state of the update that replaces it.
#[derive(Clone, Copy)]
pub(crate) struct Fallback<'a> {
    /// The service as it is with that revision.
    pub proven: &'a Arc<Service>,
    current: &'a Service,
    /// True while the current revision waits for another service.
    waits: bool,
}

impl<'a> Fallback<'a> {
    pub(super) fn of(state: &'a State, current: &'a Service) -> Option<Self> {
        #[cfg(feature = "sabotage")]
        if api::sabotage::has(api::sabotage::Bug::NoWayBack) {
            return None;
        }
        let proven = state
            .fallback(current)
            .filter(|_| crate::releases::wait_message(state, current).is_none())?;
        let waits = dependencies::wait(state, current).is_some();
        // After a stop, the proven revision would start before its database, or during a migration.
        if waits && current.is_resuming && current.paused().is_none() {
            return None;
        }
        Some(Self {
            proven,
            current,
            waits,
        })
    }

    /// Returns true if a task has the proven revision, or an earlier one.
    pub(super) fn is_of(&self, task: &TaskView<'_>) -> bool {
        !task.is_current && task.task.template_revision <= self.proven.template_revision
    }

    /// Returns the start of the update. No new task gets an earlier time, even if this leader's clock is behind.
    fn started_at(&self) -> Timestamp {
        let update = self.current.update.as_ref();
        update.map(|update| update.started_at).unwrap_or_default()
    }

    /// Returns true for a task of the proven revision that was created during the update.
    pub(super) fn has_returned(&self, task: &TaskView<'_>) -> bool {
        let meta = &task.task.meta;
        self.is_of(task)
            && meta.revision > self.current.template_revision
            && meta.created_at >= self.started_at()
    }

    /// Returns true if a task of the proven revision that is not ready yet may go on starting.
    pub(super) fn keeps(&self, task: &TaskView<'_>) -> bool {
        let is_held_up = self.waits || self.current.paused().is_some();
        self.has_returned(task) || (self.is_of(task) && is_held_up)
    }

    /// Returns true if a slot gets no further task of the current revision.
    pub(super) fn abandons(&self, slot: u32) -> bool {
        self.current.is_halted() && self.current.may_return(slot)
    }

    /// Returns true if a slot may get the proven revision. A later task on a lost node may have started without a report.
    pub(super) fn admits(&self, slot: &Slot<'_, '_>) -> bool {
        self.admits_without(slot, None)
    }

    /// Returns true if [`Self::admits`] holds once a task has ended.
    pub(super) fn admits_without(
        &self,
        slot: &Slot<'_, '_>,
        task: Option<api::model::TaskId>,
    ) -> bool {
        let may_have_written = |t: &TaskView<'_>| {
            let state = t.task.status.state;
            !self.is_of(t)
                && Some(t.task.id) != task
                && t.task.node.is_some()
                && t.task.desired != TaskState::Ready
                && (state < TaskState::Starting || state == TaskState::Orphaned)
        };
        let mounts = &self.current.spec.template.container.mounts;
        self.current.may_return(slot.number)
            && !(mounts.iter().any(|mount| mount.is_writable_data())
                && slot.tasks.iter().any(may_have_written))
    }

    /// Returns true if the slot's last task shows that the proven revision no longer works. The update may be the cure.
    fn is_failing(&self, slot: &Slot<'_, '_>) -> bool {
        let last = slot::last_on_node(slot).filter(|last| self.is_of(last));
        last.is_some_and(|TaskView { task, .. }| {
            let is_early = |ms| ms < self.current.spec.update.monitor_ms;
            let is_repeated = |ms| is_early(ms) && task.restarts >= RESTARTS_MAX;
            (task.has_exited() || task.status.state == TaskState::Rejected)
                && task.status.ready_ms.is_none_or(is_repeated)
        })
    }

    fn prefers_proven(&self, slot: &Slot<'_, '_>, is_update: bool) -> bool {
        let is_paused = self.current.paused().is_some();
        // A paused update stops a task only after a prefetch. Without one, the task was stopped for its volume.
        let has_fetched = |t: &TaskView<'_>| {
            slot::is_usable_prefetch(t) && t.task.status.state == TaskState::Ready
        };
        if self.is_failing(slot) || slot.tasks.iter().any(has_fetched) {
            return false;
        }
        let was_proven = slot::last_started(slot)
            .is_some_and(|last| self.is_of(last) && !slot::was_stopped(last));
        let is_pending = |t: &TaskView<'_>| t.condition.is_none() && self.has_returned(t);
        is_paused || (!is_update && (was_proven || slot.tasks.iter().any(is_pending)))
    }
}

/// Returns the request for the first task of a slot.
pub(super) fn first_request<'a>(slot: u32, plan: &Plan<'_, 'a>) -> TaskRequest<'a> {
    let mut request = TaskRequest {
        slot,
        ..TaskRequest::default()
    };
    let returns = |it: &Fallback<'_>| it.current.may_return(slot) && it.current.paused().is_some();
    if let Some(fallback) = plan.fallback.filter(returns) {
        (request.attempt.is_proven, request.not_before) = (true, fallback.started_at());
        request.alternative = (!fallback.abandons(slot)).then(Attempt::default);
    }
    request
}

/// Returns the restart decision for the tasks of one revision, the newest first.
fn restart_of(spec: &ServiceSpec, tasks: &[TaskView<'_>], now: Timestamp) -> Restart {
    let last = tasks.first();
    match last.and_then(|last| TaskEnd::of(last.task, last.is_current, false, now)) {
        Some(_) => restart::decide(spec, &slot::ends(tasks, false, now), now),
        None => Restart::Now,
    }
}

/// Returns the longest delay if nodes reject both revisions in turn. The slot's history is then too short for a backoff.
fn after_rejections(
    all: &[TaskView<'_>],
    proven: &[TaskView<'_>],
    now: Timestamp,
) -> Option<Restart> {
    let last = all.first().filter(|last| last.is_current)?;
    let mut tasks = proven.get(..2)?.iter().chain([last]);
    let ended_at = TaskEnd::of(last.task, true, false, now)?.at;
    let due = ended_at.plus_ms(restart::DELAY_MS_MAX);
    (tasks.all(|t| t.task.status.state == TaskState::Rejected) && (ended_at..due).contains(&now))
        .then_some(Restart::At(due))
}

/// Plans a slot in which nothing runs. `request` is for the current revision. Returns true if the slot has or requests a task.
pub(super) fn plan_slot<'a>(
    slot: &Slot<'_, 'a>,
    fallback: Fallback<'a>,
    mut request: TaskRequest<'a>,
    now: Timestamp,
    plan: &mut Plan<'_, 'a>,
) -> bool {
    let placed = slot.tasks.iter().filter(|t| t.condition.is_some());
    let placed: Vec<TaskView<'a>> = placed.copied().collect();
    let own = placed.iter().filter(|t| fallback.is_of(t));
    let mut own: Vec<TaskView<'a>> = own.copied().collect();
    own.iter_mut().for_each(|task| task.is_current = true);
    let proven = Attempt {
        is_proven: true,
        preferred: slot::node_with_files(slot),
        ..slot::attempt(&Slot {
            tasks: &own,
            ..*slot
        })
    };
    let mut choices = Vec::new();
    if !fallback.abandons(slot.number) {
        let restart = restart_of(&fallback.current.spec, &placed, now);
        choices.push((std::mem::take(&mut request.attempt), restart));
    }
    let prefers_proven = fallback.prefers_proven(slot, request.is_update);
    // Another service may be about to free the room, as when two swap their ports.
    let since = request.pending.map_or(now, |task| task.meta.created_at);
    let patient_until = since.plus_ms(RELEASE_PATIENCE_MS);
    let is_patient = request.is_update && !fallback.waits && now < patient_until;
    if prefers_proven || fallback.current.paused().is_some() || !(own.is_empty() || is_patient) {
        let at = if prefers_proven { 0 } else { choices.len() };
        let restart = after_rejections(&placed, &own, now)
            .unwrap_or_else(|| restart_of(&fallback.proven.spec, &own, now));
        choices.insert(at, (proven, restart));
    }
    let mut due = Vec::new();
    for (attempt, restart) in choices {
        match restart {
            Restart::Now => due.push(attempt),
            Restart::At(at) => {
                plan.wake_at(at);
                if due.is_empty() {
                    plan.update.block();
                    break;
                }
            }
            Restart::Never { .. } if attempt.is_proven => {}
            // A failure ends the update, and then the slot returns.
            Restart::Never { failed } => {
                if failed {
                    plan.update.block();
                }
                break;
            }
        }
    }
    let ends = slot::ends(slot.tasks, false, now);
    let record = |end: &TaskEnd<'_>| shut_down(end.task.id);
    let needed = ends.iter().filter(|end| end.needs_record());
    plan.ops.extend(needed.map(record));
    let mut due = due.into_iter();
    let Some(attempt) = due.next() else {
        // It would read as a task that waits for a node.
        let pending = request.pending.map(|task| Op::RemoveTask(task.id));
        plan.ops.extend(pending);
        plan.ops.append(&mut request.ops);
        return false;
    };
    if is_patient && !request.optional {
        plan.wake_at(patient_until);
    }
    let others = ends
        .iter()
        .filter(|end| end.is_unrecorded() && !end.needs_record());
    request.ops.extend(others.map(record));
    plan.requests.push(TaskRequest {
        attempt,
        alternative: due.next(),
        not_before: request.not_before.max(fallback.started_at()),
        ..request
    });
    true
}
