//! Describes how far a service is from running its configuration, for clients that wait and for findings.
//!
//! The verdict on an update is the job of [`crate::judge`].

use crate::orchestrate::waits_for_failure;
use crate::slot_status::{
    self, SlotStatus, SlotTasks, failure_reason, final_failure_reason, is_failure, occupies_node,
    task_line,
};
use api::findings::update_effect;
use api::message;
use api::model::{
    FailureAction, FailureCause, Message, RELEASE_PATIENCE_MS, START_TIME_MS, Service,
    ServiceProgress, ServiceStage as Stage, Task, Timestamp, UpdateState, UpdateStatus,
};
use api::state::State;

/// Returns the progress of a service, with the details that users see.
#[must_use]
pub fn progress(state: &State, service: &Service, now: Timestamp) -> ServiceProgress {
    let reader = Reader {
        state,
        service,
        now,
    };
    let mut progress = reader.of_slots();
    if let Some(update) = service.paused()
        && !service.is_stopped()
    {
        progress = ServiceProgress {
            starting_task: progress.starting_task,
            starting_name: progress.starting_name,
            ..reader.of_paused_update(update, progress.stage)
        };
    }
    if service.is_stopped() || (service.spec.schedule.is_none() && !service.is_skipped()) {
        progress.surplus = surplus_tasks(state, service);
    }
    super::details::add(state, service, progress, now)
}

/// Returns the number of tasks beyond the desired ones that have not stopped yet.
fn surplus_tasks(state: &State, service: &Service) -> u32 {
    let count = state
        .tasks_of_service(service.id)
        .filter(|task| occupies_node(state, task))
        .count();
    u32::try_from(count)
        .unwrap_or(u32::MAX)
        .saturating_sub(state.desired_tasks(service))
}

fn at_stage(stage: Stage) -> ServiceProgress {
    with_text(stage, FailureCause::None, Message::default())
}

fn with_text(stage: Stage, cause: FailureCause, text: Message) -> ServiceProgress {
    ServiceProgress {
        stage,
        cause,
        text,
        patience_ms: RELEASE_PATIENCE_MS,
        ..ServiceProgress::default()
    }
}

struct Reader<'a> {
    state: &'a State,
    service: &'a Service,
    now: Timestamp,
}

impl Reader<'_> {
    /// Returns the progress of the slot that is least advanced.
    fn of_slots(&self) -> ServiceProgress {
        let Some(slots) = slot_status::wanted_slots(self.state, self.service, self.now) else {
            return at_stage(Stage::Works);
        };
        if let Some(reason) = slot_status::idle_reason(self.state, self.service) {
            return with_text(Stage::Troubled, FailureCause::NoNode, reason);
        }
        let is_updating = self
            .service
            .update
            .as_ref()
            .is_some_and(|update| !update.state.has_ended());
        let best_stage = if slots.is_incomplete {
            Stage::Waiting
        } else if is_updating && !slots.present.is_empty() {
            Stage::Watched
        } else {
            Stage::Works
        };

        let worst = slots
            .present
            .iter()
            .map(|slot| self.of_slot(slot))
            .max_by_key(|progress| (progress.stage, !progress.text.is_empty()));
        match worst {
            Some(worst) if worst.stage >= best_stage => worst,
            _ => at_stage(best_stage),
        }
    }

    fn of_slot(&self, slot: &SlotTasks<'_>) -> ServiceProgress {
        match slot.status {
            SlotStatus::Finished => at_stage(Stage::Works),
            SlotStatus::Ready(task) => self.of_ready_task(slot, task),
            SlotStatus::Waiting => at_stage(Stage::Waiting),
            SlotStatus::AwaitsService(task) => {
                with_text(Stage::Waiting, FailureCause::None, self.line(task))
            }
            SlotStatus::Starting(task) => self.of_starting_task(slot, task),
            SlotStatus::Failed(task) => self.of_failed_task(Stage::Troubled, task),
            SlotStatus::NoNode(task) => {
                with_text(Stage::Troubled, FailureCause::NoNode, self.line(task))
            }
            SlotStatus::NodeDown(task, node) => {
                let hostname = &node.description.hostname;
                let text = message!("{}: its node {hostname} is down", task.name());
                with_text(Stage::Troubled, FailureCause::NoNode, text)
            }
            SlotStatus::Ended(task) => self.of_ended_task(task),
        }
    }

    fn of_ready_task(&self, slot: &SlotTasks<'_>, task: &Task) -> ServiceProgress {
        let stable_at = slot_status::stable_at(self.state, task, task.restarts > 0, self.now);
        if stable_at.is_some_and(|at| at <= self.now) {
            return at_stage(Stage::Works);
        }
        self.of_retry(slot).unwrap_or(at_stage(Stage::Watched))
    }

    fn of_starting_task(&self, slot: &SlotTasks<'_>, task: &Task) -> ServiceProgress {
        let progress = match self.of_retry(slot) {
            Some(retry) => retry,
            None if task.status.message.is_empty() => at_stage(Stage::Starting),
            None => with_text(Stage::Starting, FailureCause::None, self.line(task)),
        };
        ServiceProgress {
            starting_task: task.has_started().then_some(task.id),
            starting_name: task.name(),
            ..progress
        }
    }

    /// Returns the progress of a slot whose task succeeds one that has failed. A failure in an earlier deploy doesn't count.
    fn of_retry(&self, slot: &SlotTasks<'_>) -> Option<ServiceProgress> {
        let since = match &self.service.update {
            Some(update) if update.state == UpdateState::Updating => update.started_at,
            _ => Timestamp::default(),
        };
        let mut last_two = slot.current.iter().take(2);
        let failed = last_two.find(|task| is_failure(task) && task.meta.created_at >= since)?;
        Some(self.of_failed_task(Stage::Retrying, failed))
    }

    fn of_ended_task(&self, task: &Task) -> ServiceProgress {
        let service = self.service;
        let gets_earlier_version = service.proven.is_some()
            && service.spec.update.failure_action != FailureAction::Continue;
        if gets_earlier_version {
            return self.of_failed_task(Stage::Troubled, task);
        }
        ServiceProgress {
            text: final_failure_reason(task),
            ..self.of_failed_task(Stage::Failed, task)
        }
    }

    fn of_failed_task(&self, stage: Stage, task: &Task) -> ServiceProgress {
        let spec = &self.service.spec;
        let cause = FailureCause::of(task);
        if cause != FailureCause::Crash {
            return with_text(stage, cause, self.line(task));
        }
        if !spec.job {
            // A program may end until its database is initialised.
            return ServiceProgress {
                patience_ms: START_TIME_MS,
                ..with_text(stage, cause, self.line(task))
            };
        }
        let keeps_failing = stage == Stage::Troubled
            && task.restarts > 0
            && self.state.is_awaited_job(self.service);
        let text = if keeps_failing {
            failure_reason(task).after(format_args!("job {} keeps failing: ", spec.name))
        } else {
            self.line(task)
        };
        with_text(stage, FailureCause::Job, text)
    }

    /// Describes a service whose update is paused. `stage_of_slots` is the stage by its tasks alone.
    fn of_paused_update(&self, update: &UpdateStatus, stage_of_slots: Stage) -> ServiceProgress {
        let state = self.state;
        let service = self.service;
        let ready: Vec<&Task> = state
            .tasks_of_service(service.id)
            .map(AsRef::as_ref)
            .filter(|task| state.is_ready(task))
            .collect();
        // A client waits for the slots that are rolled back, so that it can report whether the site is up.
        let is_rolling_back = state.fallback(service).is_some()
            && service.may_return_all()
            && ready.len() < state.desired_tasks(service) as usize;

        let mut cause = update.cause;
        let stage = if waits_for_failure(state, service) {
            cause = FailureCause::Dependency;
            Stage::Troubled
        } else if update.is_final && !is_rolling_back {
            Stage::Failed
        } else if !update.is_final && stage_of_slots == Stage::Retrying {
            Stage::Retrying
        } else {
            Stage::Troubled
        };

        let change = if update.state.is_rollback() {
            "rollback"
        } else {
            "update"
        };
        let has_earlier_tasks = ready.iter().any(|task| !state.is_current(service, task));
        let effect = update_effect(service, has_earlier_tasks);
        let name = &service.spec.name;
        let text = update.message.clone();
        let text = text.after(format_args!("the {change} of {name} {effect}: "));
        with_text(stage, cause, text)
    }

    fn line(&self, task: &Task) -> Message {
        task_line(self.state, task)
    }
}
