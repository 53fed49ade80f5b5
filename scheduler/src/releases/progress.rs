//! Judges how far a service is from running its configuration.

use crate::orchestrate::{ended_for_good, reason, waits_for_failure};
use crate::view::{is_live, newest_first};
use api::findings::{has_no_node, update_effect};
use api::message;
use api::model::{
    FailureAction, FailureCause, Message, NodeState, RELEASE_PATIENCE_MS, Reason, Release,
    START_TIME_MS, Service, ServiceProgress, ServiceStage as Stage, Task, TaskState, Timestamp,
    UpdateState, UpdateStatus,
};
use api::state::State;

/// Time for which the first task of a slot is watched. An update watches its tasks for the time of `monitor`.
pub(super) const STABLE_MS: u64 = 1_000;
/// Time for which the successor of a failed task is watched.
const RESTARTED_MS: u64 = 5_000;

/// Returns the progress of a service, with the details that users see.
#[must_use]
pub fn progress(state: &State, service: &Service, now: Timestamp) -> ServiceProgress {
    super::details::add(state, service, watched(state, service, STABLE_MS, now).0)
}

/// Returns the failure of a service that has returned to its previous configuration.
pub(super) fn of_rollback(service: &Service) -> Option<ServiceProgress> {
    let update = service
        .update
        .as_ref()
        .filter(|it| it.state.is_rollback())?;
    let (name, why) = (&service.spec.name, update.message.clone());
    let text = why.after(format_args!(
        "the update of {name} has failed, and it returns to its previous configuration: "
    ));
    Some(at_stage(Stage::Failed, update.cause, text))
}

fn at_stage(stage: Stage, cause: FailureCause, text: impl Into<Message>) -> ServiceProgress {
    ServiceProgress {
        stage,
        cause,
        text: text.into(),
        patience_ms: RELEASE_PATIENCE_MS,
        ..ServiceProgress::default()
    }
}

/// Returns the progress if each task is watched for `watch_ms`, and the time at which it changes by itself.
pub(super) fn watched(
    state: &State,
    service: &Service,
    watch_ms: u64,
    now: Timestamp,
) -> (ServiceProgress, Option<Timestamp>) {
    let spec = &service.spec;
    if service.is_stopped() {
        let progress = ServiceProgress {
            surplus: occupying_tasks(state, service),
            ..at_stage(Stage::Works, FailureCause::None, String::new())
        };
        return (progress, None);
    }
    if spec.schedule.is_some() || service.is_skipped() {
        return (
            at_stage(Stage::Works, FailureCause::None, String::new()),
            None,
        );
    }
    let mut tasks = Vec::from_iter(state.tasks_of_service(service.id).map(AsRef::as_ref));
    tasks.sort_unstable_by_key(|task| (task.slot, newest_first(task)));
    let judge = Judge {
        state,
        service,
        is_awaited: state.is_awaited_job(service),
        watch_ms,
        now,
    };
    let (mut progress, next) = judge.slots(&tasks);
    if let Some(update) = service.paused() {
        progress = ServiceProgress {
            starting_task: progress.starting_task,
            starting_name: progress.starting_name,
            ..judge.pause(update, progress.stage, &tasks)
        };
    }
    progress.surplus = occupying_tasks(state, service).saturating_sub(state.desired_tasks(service));
    (progress, next)
}

fn occupying_tasks(state: &State, service: &Service) -> u32 {
    let tasks = state.tasks_of_service(service.id);
    let count = tasks.filter(|task| occupies(state, task)).count();
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Returns true if a task has or gets a container on a node that is not down.
fn occupies(state: &State, task: &Task) -> bool {
    let node = task.node.and_then(|id| state.nodes().get(&id));
    node.is_some_and(|node| node.status.state != NodeState::Down)
        && !task.status.state.is_ended()
        && !task.is_prefetch()
}

struct Judge<'a> {
    state: &'a State,
    service: &'a Service,
    /// Other services wait for this job to complete.
    is_awaited: bool,
    watch_ms: u64,
    now: Timestamp,
}

impl Judge<'_> {
    /// Judges the service by its tasks, which are in order of their slots.
    fn slots(&self, tasks: &[&Task]) -> (ServiceProgress, Option<Timestamp>) {
        let (state, service) = (self.state, self.service);
        let kept = Vec::from_iter(
            tasks
                .iter()
                .copied()
                .filter(|it| it.desired < TaskState::Remove),
        );
        let mut times = Vec::new();
        let slots = kept.chunk_by(|a, b| a.slot == b.slot);
        let mut slots = Vec::from_iter(slots.map(|slot| self.slot(slot, &mut times)));
        // The best slots count: others are being removed, or are those of a global service on nodes that are down.
        slots.sort_by_key(|it| it.stage);
        let is_unplanned = service.spec.mode.replicas().is_none() && kept.is_empty();
        let wanted = match state.desired_tasks(service) as usize {
            // Nobody waits for the further tasks of a job.
            wanted if service.spec.job && !self.is_awaited => wanted.min(1),
            wanted => wanted,
        };
        let is_updating = service.update.iter().any(|it| !it.state.has_ended());
        let is_earlier = |it: &&Task| occupies(state, it) && !state.is_current(service, it);
        let least = match is_updating {
            _ if is_unplanned || slots.len() < wanted => Stage::Waiting,
            true if tasks.iter().any(is_earlier) => Stage::Waiting,
            true if wanted > 0 => Stage::Watched,
            _ => Stage::Works,
        };
        // A global service that no node suits needs no task, and has one that gives the reason.
        let idle = kept
            .iter()
            .find(|it| wanted == 0 && it.status.state == TaskState::Pending);
        let idle = idle.map(|it| {
            it.status
                .message
                .clone()
                .after(format_args!("{} runs on no node: ", service.spec.name))
        });
        slots.truncate(wanted);
        let worst = slots
            .into_iter()
            .max_by_key(|it| (it.stage, !it.text.is_empty()));
        let worst = worst.filter(|it| it.stage >= least);
        let worst =
            worst.unwrap_or_else(|| at_stage(least, FailureCause::None, idle.unwrap_or_default()));
        (worst, times.into_iter().min())
    }

    /// Judges one slot by its tasks, the newest first.
    fn slot(&self, tasks: &[&Task], times: &mut Vec<Timestamp>) -> ServiceProgress {
        let (state, service, spec) = (self.state, self.service, &self.service.spec);
        let own = Vec::from_iter(
            tasks
                .iter()
                .copied()
                .filter(|it| state.is_current(service, it)),
        );
        let plain = |stage| at_stage(stage, FailureCause::None, String::new());
        let is_failure =
            |task: &Task| task.has_exited() || task.status.state == TaskState::Rejected;
        // A start is a retry only if the task before it has failed.
        // The same file may have failed in an earlier deploy.
        let update = service
            .update
            .as_ref()
            .filter(|update| update.state == UpdateState::Updating);
        let is_recent =
            |task: &Task| update.is_none_or(|update| task.meta.created_at >= update.started_at);
        let retry = own
            .iter()
            .take(2)
            .find(|it| is_failure(it) && is_recent(it));
        let retrying = || retry.map(|it| self.failure(Stage::Retrying, it));
        let starting = |task: &Task| ServiceProgress {
            starting_task: task.has_started().then_some(task.id),
            starting_name: task.name(),
            ..retrying().unwrap_or_else(|| match task.status.message.is_empty() {
                true => plain(Stage::Starting),
                false => at_stage(Stage::Starting, FailureCause::None, self.line(task)),
            })
        };
        if let Some(task) = own.iter().find(|it| state.is_ready(it)) {
            let watch_ms = self
                .watch_ms
                .max(if task.restarts > 0 { RESTARTED_MS } else { 0 });
            // The last change of a task that runs is that it became ready. The leader's clock may have been ahead then.
            let since = task.meta.updated_at;
            // After a change of leader, its node may still have to report its end.
            let node = task
                .node
                .and_then(|id| state.nodes().get(&id))
                .map(|it| &it.status);
            let reported = node
                .map(|it| it.since)
                .filter(|it| *it <= self.now)
                .unwrap_or_default();
            let end = since.plus_ms(watch_ms).max(reported.plus_ms(STABLE_MS));
            let is_watched = (since..end).contains(&self.now)
                || node.is_some_and(|it| it.state == NodeState::Unknown);
            times.extend(is_watched.then_some(end));
            return match (self.is_awaited, is_watched) {
                (true, _) => starting(task),
                (false, true) => retrying().unwrap_or(plain(Stage::Watched)),
                (false, false) => plain(Stage::Works),
            };
        }
        // Otherwise a failure ends the update, and the slot returns.
        let stays =
            service.proven.is_none() || spec.update.failure_action == FailureAction::Continue;
        match (ended_for_good(state, service, &own, self.now), own.first()) {
            (Some(false), _) => return plain(Stage::Works),
            (Some(true), Some(last)) if stays => {
                let text = why(last).after(format_args!(
                    "task {} has failed and its restart_policy allows no restart: ",
                    last.name()
                ));
                return ServiceProgress {
                    text,
                    ..self.failure(Stage::Failed, last)
                };
            }
            _ => {}
        }
        let Some(newest) = tasks.first() else {
            return plain(Stage::Waiting);
        };
        let says = |stage, cause| at_stage(stage, cause, self.line(newest));
        let node = newest.node.and_then(|id| state.nodes().get(&id));
        match node.filter(|it| it.status.state == NodeState::Down && is_live(newest)) {
            Some(down) => {
                let text = format!(
                    "{}: its node {} is down",
                    newest.name(),
                    down.description.hostname
                );
                at_stage(Stage::Troubled, FailureCause::NoNode, text)
            }
            None if super::data_switch::awaits_copy(state, service) => plain(Stage::Waiting),
            None if has_no_node(newest) => says(Stage::Troubled, FailureCause::NoNode),
            None if own.first().is_none_or(|it| it.id != newest.id) => plain(Stage::Waiting),
            None if is_failure(newest) => self.failure(Stage::Troubled, newest),
            None if Reason::AwaitsService.is_in(&newest.status.message) => {
                says(Stage::Waiting, FailureCause::None)
            }
            None if node.is_none() || !is_live(newest) => plain(Stage::Waiting),
            None => starting(newest),
        }
    }

    fn failure(&self, stage: Stage, task: &Task) -> ServiceProgress {
        match FailureCause::of(task) {
            FailureCause::Crash if self.service.spec.job => {
                let text = match stage {
                    Stage::Troubled if self.is_awaited && task.restarts > 0 => reason(task).after(
                        format_args!("job {} keeps failing: ", self.service.spec.name),
                    ),
                    _ => self.line(task),
                };
                at_stage(stage, FailureCause::Job, text)
            }
            // A program may end until its database is initialised.
            FailureCause::Crash => ServiceProgress {
                patience_ms: START_TIME_MS,
                ..at_stage(stage, FailureCause::Crash, self.line(task))
            },
            cause => at_stage(stage, cause, self.line(task)),
        }
    }

    /// Judges a service whose update is paused. `of_slots` is the stage by its tasks alone.
    fn pause(&self, update: &UpdateStatus, of_slots: Stage, tasks: &[&Task]) -> ServiceProgress {
        let (state, service) = (self.state, self.service);
        let ready = || tasks.iter().filter(|it| state.is_ready(it));
        // The result waits for the slots that return, so that it can say whether the site is up.
        let returns = state.fallback(service).is_some()
            && service.may_return_all()
            && ready().count() < state.desired_tasks(service) as usize;
        let (stage, cause) = match update.is_final {
            _ if waits_for_failure(state, service) => (Stage::Troubled, FailureCause::Dependency),
            true if !returns => (Stage::Failed, update.cause),
            false if of_slots == Stage::Retrying => (Stage::Retrying, update.cause),
            _ => (Stage::Troubled, update.cause),
        };
        let change = if update.state.is_rollback() {
            "rollback"
        } else {
            "update"
        };
        let is_decided_with_stack = state.revertible_release(service).is_some()
            || state.unproven(service).is_some_and(Release::is_returning);
        let effect = if is_decided_with_stack && !service.may_return_all() {
            "has failed"
        } else {
            update_effect(
                service,
                ready().any(|task| !state.is_current(service, task)),
            )
        };
        let text = update.message.clone().after(format_args!(
            "the {change} of {} {effect}: ",
            service.spec.name
        ));
        at_stage(stage, cause, text)
    }

    /// Returns a line such as `shop_web.1 on node1 failed: exit code 1`.
    fn line(&self, task: &Task) -> Message {
        let node = task.node.and_then(|id| self.state.nodes().get(&id));
        let place = node.map_or_else(String::new, |it| format!(" on {}", it.description.hostname));
        why(task).after(format_args!(
            "{}{place} {}: ",
            task.name(),
            task.status.state.as_str()
        ))
    }
}

fn why(task: &Task) -> Message {
    match (task.status.message.as_str(), task.status.exit_code) {
        ("", Some(code)) => message!("exit code {code}"),
        _ => task.message_without_id(),
    }
}
