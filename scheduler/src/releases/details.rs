//! Details of a service's progress that explain it to a user, and decide nothing.

use api::model::{
    FailureCause, Message, Reason, Service, ServiceProgress, ServiceStage as Stage, Task, TaskState,
};
use api::state::State;
use api::{advice, message, warning};
use std::cmp::Reverse;

/// Adds the task whose output explains a failure, and the symptoms that nodes report.
pub(super) fn add(
    state: &State,
    service: &Service,
    mut progress: ServiceProgress,
) -> ServiceProgress {
    if let Some(task) = failed_task(state, service, progress.stage) {
        (progress.failed_task, progress.failed_name) = (Some(task.id), task.name());
    }
    if progress.text.is_empty() && (progress.stage > Stage::Works || progress.surplus > 0) {
        let concerned = state
            .tasks_of_service(service.id)
            .filter(|task| !task.status.state.is_ended() || is_killed_by_update(service, task));
        let symptoms = concerned.filter_map(|task| symptom(state, service, task));
        progress.text = symptoms.max_by_key(Message::is_warning).unwrap_or_default();
    }
    // The first tasks of a service are ready before they listen, so the release has their reason.
    let release = service
        .spec
        .stack
        .as_deref()
        .and_then(|stack| state.applied_releases(stack).next());
    if let Some(release) = release.filter(|release| {
        release.cause == FailureCause::Route && release.culprit == service.spec.name
    }) && progress.stage <= Stage::Watched
        && release.untried.contains(&release.culprit)
        && let Some(task) = state
            .tasks_of_service(service.id)
            .filter(|task| task.is_ready())
            .min_by_key(|task| task.slot)
    {
        (progress.starting_task, progress.starting_name) = (Some(task.id), task.name());
        if progress.text.is_empty() {
            progress.text = release.reason.clone();
        }
    }
    progress
}

fn failed_task<'a>(state: &'a State, service: &Service, stage: Stage) -> Option<&'a Task> {
    let update = service
        .update
        .as_ref()
        .filter(|update| !update.state.has_ended() && !update.cause.is_none());
    // After an automatic rollback, the tasks that have failed are outdated.
    let is_undone = update.is_some() && service.paused().is_none();
    let tasks = state.tasks_of_service(service.id).map(AsRef::as_ref);
    let tasks = tasks.filter(|task| state.is_current(service, task) != is_undone);
    match update.map(|update| update.cause) {
        None if stage < Stage::Retrying => None,
        // The first task of the release has had the most requests.
        Some(FailureCause::Requests) => tasks
            .filter(|task| {
                task.status.state == TaskState::Running || task.status.ready_ms.is_some()
            })
            .max_by_key(|task| (task.template_revision, Reverse(task.meta.created_at))),
        _ => tasks
            .filter(|task| {
                task.has_exited() && (task.status.state == TaskState::Failed || !service.spec.job)
            })
            .max_by_key(|task| task.meta.created_at)
            .filter(|task| update.is_some() || !has_recovered(state, task)),
    }
}

/// Returns true if a successor of a failed task has worked until it was stopped, as for a restore.
fn has_recovered(state: &State, failed: &Task) -> bool {
    state.tasks_of_service(failed.service).any(|later| {
        later.slot == failed.slot
            && later.meta.created_at > failed.meta.created_at
            && later.desired > TaskState::Running
            && (later.status.state == TaskState::Running || later.status.ready_ms.is_some())
    })
}

fn is_killed_by_update(service: &Service, task: &Task) -> bool {
    Reason::KilledAfterGrace.is_in(&task.status.message)
        && service
            .update
            .as_ref()
            .is_some_and(|update| task.meta.updated_at >= update.started_at)
}

fn symptom(state: &State, service: &Service, task: &Task) -> Option<Message> {
    let (name, why) = (&service.spec.name, task.status.message.clone());
    match why.reason()? {
        Reason::OutOfMemory if state.is_current(service, task) => {
            Some(warning!("service {name}").joined(": ", why))
        }
        // This release may be the one that adds the init.
        Reason::IgnoresSignal if !service.spec.template.container.init => Some(
            warning!("service {name} is slow to stop: {why}").and(advice!(
                "add \"init: true\" to the service, or handle the signal in the program"
            )),
        ),
        Reason::IgnoresSignal | Reason::StopsSlowly => {
            Some(message!("waiting for an old task of {name}: {why}"))
        }
        Reason::KilledAfterGrace => Some(warning!(
            "an old task of {name} was {why}, so its work may be unfinished";
            "to give it more time, raise stop_grace_period in the service"
        )),
        _ => None,
    }
}
