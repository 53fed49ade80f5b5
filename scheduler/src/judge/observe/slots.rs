//! Reads the tasks of a service as observations of its slots.

use crate::judge::{Crash, Obstacle, SlotObservation, SlotState};
use crate::orchestrate::waits_for_failure;
use crate::slot_status::{
    self, SlotStatus, SlotTasks, failure_reason, final_failure_reason, task_line,
};
use api::message;
use api::model::{FailureCause, Message, NodeState, Service, Task, TaskState, Timestamp};
use api::state::State;

pub(super) use crate::slot_status::RESTARTED_MS;

/// Number of refusals by different nodes that count as repeated. A slot remembers at least as many tasks.
const REFUSALS_MAX: usize = 5;

/// The part of a service's history that belongs to an update.
pub(super) struct Window {
    /// Tasks that were created before this time are no attempts of the update.
    pub since: Timestamp,
    /// Start of the present crashes. The history may have lost the first of them.
    pub troubled_since: Timestamp,
    /// A task that has been ready for this long has proven its slot: its end and all earlier crashes are forgotten.
    pub forgets_after_ms: Option<u64>,
    /// A release vouches for all tasks of its services, and watches each for a moment, however short `monitor` is.
    pub is_of_release: bool,
    pub is_exit_a_crash: bool,
    pub now: Timestamp,
}

/// Returns an observation for each task that a service needs.
pub(super) fn observe(state: &State, service: &Service, window: &Window) -> Vec<SlotObservation> {
    let Some(slots) = slot_status::wanted_slots(state, service, window.now) else {
        return Vec::new();
    };
    let observer = Observer {
        state,
        service,
        window,
    };
    let mut observed: Vec<SlotObservation> = slots
        .present
        .iter()
        .map(|slot| observer.slot(slot))
        .collect();
    // A slot that has no task yet, or a task of the earlier version that is still stopping, keeps the update waiting.
    if slots.is_incomplete {
        observed.push(SlotObservation::default());
    }
    // An update pauses while it waits for a service that has failed, or if it is scaled to 0 before a new task has worked.
    if let Some(paused) = service.paused()
        && (observed.is_empty() || waits_for_failure(state, service))
    {
        let name = &service.spec.name;
        let reason = paused.message.clone();
        let obstacle = Obstacle {
            cause: paused.cause,
            reason: reason.after(format_args!("the update of {name} is paused: ")),
            is_repeated_refusal: false,
        };
        observed.push(SlotObservation {
            obstacle: Some(obstacle),
            ..SlotObservation::default()
        });
    }
    observed
}

struct Observer<'a> {
    state: &'a State,
    service: &'a Service,
    window: &'a Window,
}

impl Observer<'_> {
    fn slot(&self, slot: &SlotTasks<'_>) -> SlotObservation {
        let attempts = self.attempts(slot);
        let refusal = self.refusal(&attempts);
        let crashed = match slot.status {
            SlotStatus::Ended(last) if self.window.is_of_release => Some(last),
            // A further attempt has done the work.
            SlotStatus::Finished if !self.window.is_exit_a_crash => None,
            _ => {
                let crashed = attempts.iter().copied().find(|task| self.is_crash(task));
                crashed.or_else(|| self.costly_refusal(slot, &attempts))
            }
        };
        let has_exited_well = crashed.is_none() && attempts.iter().any(|task| task.has_exited());

        let state = match slot.status {
            SlotStatus::Ended(_) | SlotStatus::Finished if crashed.is_some() => SlotState::Ended,
            SlotStatus::Finished => SlotState::Finished {
                is_restarted: false,
            },
            _ if has_exited_well && !self.service.spec.job => {
                SlotState::Finished { is_restarted: true }
            }
            SlotStatus::Ready(task) => self.ready(task, crashed.is_some() || task.restarts > 0),
            SlotStatus::Starting(_) => SlotState::Starting,
            _ => SlotState::Waiting,
        };
        SlotObservation {
            number: slot.number,
            state,
            started_at: self.started_at(slot, &attempts),
            crash: crashed.map(|task| self.crash(task, state)),
            obstacle: self.lacking_node(slot).or(refusal),
        }
    }

    /// Returns the slot's tasks of this update, the newest first.
    fn attempts<'t>(&self, slot: &SlotTasks<'t>) -> Vec<&'t Task> {
        let mut attempts = Vec::new();
        for task in &slot.current {
            if task.meta.created_at < self.window.since || self.has_proven_slot(task) {
                break;
            }
            attempts.push(*task);
        }
        attempts
    }

    fn has_proven_slot(&self, task: &Task) -> bool {
        let ready_ms = if task.is_ready() {
            Some(self.window.now.since_ms(self.ready_at(task)))
        } else {
            task.status.ready_ms
        };
        ready_ms
            .zip(self.window.forgets_after_ms)
            .is_some_and(|(ready_ms, proof_ms)| ready_ms >= proof_ms)
    }

    fn is_crash(&self, task: &Task) -> bool {
        task.has_exited() && (task.status.state == TaskState::Failed || self.window.is_exit_a_crash)
    }

    /// Returns the time at which a running task became ready, which is its last change. An earlier leader's clock may have been ahead.
    fn ready_at(&self, task: &Task) -> Timestamp {
        if task.meta.updated_at > self.window.now {
            return Timestamp::default();
        }
        task.meta.updated_at
    }

    fn ready(&self, task: &Task, has_crashed: bool) -> SlotState {
        let since = self.ready_at(task);
        let stable_at = if self.window.is_of_release {
            slot_status::stable_at(self.state, task, has_crashed, self.window.now)
        } else {
            (slot_status::node_state(self.state, task) != Some(NodeState::Unknown)).then_some(since)
        };
        SlotState::Ready { since, stable_at }
    }

    /// Returns the start of the slot's first process in this update.
    fn started_at(&self, slot: &SlotTasks<'_>, attempts: &[&Task]) -> Option<Timestamp> {
        let Some(first) = attempts.iter().rfind(|task| task.has_started()) else {
            // The task is older than the update, or has proven its slot.
            let SlotStatus::Ready(task) = slot.status else {
                return None;
            };
            return Some(process_start(task).max(self.window.since));
        };
        let start = process_start(first).or_long_ago(self.window.now);
        if first.restarts > 0 {
            return Some(start.min(self.window.troubled_since));
        }
        Some(start)
    }

    fn crash(&self, task: &Task, state: SlotState) -> Crash {
        let spec = &self.service.spec;
        let cause = match FailureCause::of(task) {
            FailureCause::Crash if spec.job => FailureCause::Job,
            cause => cause,
        };
        let reason = if state == SlotState::Ended && task.status.state == TaskState::Failed {
            final_failure_reason(task)
        } else {
            failure_reason(task)
        };
        Crash {
            started_at: process_start(task),
            at: task.meta.updated_at,
            cause,
            reason,
        }
    }

    fn lacking_node(&self, slot: &SlotTasks<'_>) -> Option<Obstacle> {
        let reason: Message = match slot.status {
            SlotStatus::NoNode(task) => task_line(self.state, task),
            SlotStatus::NodeDown(task, node) => message!(
                "{}: its node {} is down",
                task.name(),
                node.description.hostname
            ),
            _ => return None,
        };
        Some(Obstacle {
            cause: FailureCause::NoNode,
            reason,
            is_repeated_refusal: false,
        })
    }

    /// Returns the refusal of a slot's last attempt. One refusal proves little, because other nodes may have the image.
    fn refusal(&self, attempts: &[&Task]) -> Option<Obstacle> {
        let refused = refusals(attempts);
        let last = refused.first()?;
        let by_same_node = refused.iter().filter(|task| task.node == last.node).count();
        Some(Obstacle {
            cause: FailureCause::Rejected,
            reason: failure_reason(last),
            is_repeated_refusal: by_same_node > 1 || refused.len() >= REFUSALS_MAX,
        })
    }

    /// Returns a repeated refusal that came after the old task was stopped. It keeps the slot down, so it counts as a crash.
    fn costly_refusal<'t>(&self, slot: &SlotTasks<'t>, attempts: &[&'t Task]) -> Option<&'t Task> {
        let is_repeated = self.refusal(attempts)?.is_repeated_refusal;
        let last = *refusals(attempts).first()?;
        let old = slot.all.iter().find(|task| {
            task.node.is_some() && !task.is_prefetch() && task.status.state != TaskState::Rejected
        })?;
        let was_stopped = old.status.state == TaskState::Shutdown
            && slot_status::node_state(self.state, old) == Some(NodeState::Ready)
            && !self.state.is_current(self.service, old)
            && old.meta.revision <= last.meta.revision;
        let can_return = self.state.fallback(self.service).is_some();
        (is_repeated && was_stopped && can_return).then_some(last)
    }
}

/// Returns the tasks that nodes have refused since the last one that started, the newest first.
fn refusals<'t>(attempts: &[&'t Task]) -> Vec<&'t Task> {
    attempts
        .iter()
        .copied()
        .take_while(|task| !task.has_started())
        .filter(|task| task.status.state == TaskState::Rejected)
        .collect()
}

/// Returns the start of a task's process by the leader's clock, as far as it is known.
fn process_start(task: &Task) -> Timestamp {
    let meta = &task.meta;
    if !task.status.state.is_ended() {
        // The node reports the start by its own clock.
        return task.status.at.max(meta.created_at).min(meta.updated_at);
    }
    match task.status.ready_ms {
        Some(ready_ms) => meta.updated_at.minus_ms(ready_ms).max(meta.created_at),
        None => meta.created_at,
    }
}
