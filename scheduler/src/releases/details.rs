//! Details of a service's progress that explain it to a user, and decide nothing.

use crate::judge::{Verdict, observe};
use crate::orchestrate::starts_first;
use api::model::{
    FailureCause, Message, Mount, Reason, ReleaseResult, Route, Service, ServiceProgress,
    ServiceSpec, ServiceStage as Stage, Task, TaskState, Timestamp, Traffic,
};
use api::state::State;
use api::{advice, message, warning};
use std::cmp::Reverse;

/// Adds the task whose output explains a failure, and the symptoms that nodes report.
pub(super) fn add(
    state: &State,
    service: &Service,
    mut progress: ServiceProgress,
    now: Timestamp,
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
    if let Some(url) = failing_old_page(state, service) {
        progress.text = warning!(
            "the old version no longer serves {url}, so requests wait until the new one has passed"
        );
    }
    // A task is ready before it gives right answers, so only the judge has that reason.
    if progress.stage <= Stage::Watched
        && let Some(sign) = wrong_answer(state, service, now)
        && let Some(task) = first_ready_task(state, service)
    {
        progress.starting_task = Some(task.id);
        progress.starting_name = task.name();
        if sign.cause == FailureCause::Requests {
            progress.failed_task = Some(task.id);
            progress.failed_name = task.name();
        }
        if progress.text.is_empty() {
            let prefix = if task.traffic == Traffic::Candidate {
                "still waiting for the new version, while the old one serves: "
            } else {
                "still waiting: "
            };
            progress.text = sign.reason.after(prefix);
        }
    }
    progress
}

/// Returns a route of a service whose old version has failed since the trial began.
fn failing_old_page(state: &State, service: &Service) -> Option<String> {
    let stack = service.spec.stack.as_deref()?;
    let release = state.applied_releases(stack).next()?;
    let group = release.watch.group.as_ref()?;
    if group.promoted_at.is_some() || release.result != ReleaseResult::Deploying {
        return None;
    }
    let mut urls = service.spec.routes.iter().map(Route::url);
    urls.find(|url| group.failing_urls.contains(url))
}

/// A wrong answer that fails an update if it lasts.
struct Sign {
    cause: FailureCause,
    reason: Message,
}

/// Returns the wrong answer for which the judge suspects a service, while it waits.
fn wrong_answer(state: &State, service: &Service, now: Timestamp) -> Option<Sign> {
    if observe::update_watch(state, service).is_some() {
        let evidence = observe::update(state, service, service.update.as_ref()?, now);
        let Verdict::Starting(wait) = evidence.verdict(now) else {
            return None;
        };
        let failure = wait.sign?;
        return Some(Sign {
            cause: failure.cause,
            reason: failure.reason,
        });
    }
    let release = state
        .applied_releases(service.spec.stack.as_deref()?)
        .next()?;
    let is_suspect = release.result == ReleaseResult::Deploying
        && release.culprit == service.spec.name
        && matches!(release.cause, FailureCause::Route | FailureCause::Requests)
        && release.has(&service.spec.name, &service.spec.template);
    is_suspect.then(|| Sign {
        cause: release.cause,
        reason: release.reason.clone(),
    })
}

fn first_ready_task<'a>(state: &'a State, service: &Service) -> Option<&'a Task> {
    state
        .tasks_of_service(service.id)
        .map(AsRef::as_ref)
        .filter(|task| task.is_ready() && state.is_current(service, task))
        .min_by_key(|task| task.slot)
}

fn failed_task<'a>(state: &'a State, service: &Service, stage: Stage) -> Option<&'a Task> {
    let update = service
        .update
        .as_ref()
        .filter(|update| !update.state.has_ended() && !update.cause.is_none());
    // After an automatic rollback, the tasks that have failed are outdated.
    let is_undone =
        update.is_some_and(|update| !update.has_continued()) && service.paused().is_none();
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
    // A candidate has had no work to finish.
    task.traffic != Traffic::Candidate
        && Reason::KilledAfterGrace.is_in(&task.status.message)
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
        Reason::KilledAfterGrace => Some(
            warning!("an old task of {name} was {why}, so its work may be unfinished").and(
                advice_for_killed_task(&service.spec, starts_first(state, service)),
            ),
        ),
        _ => None,
    }
}

/// A longer grace period lengthens the outage of a site whose old task stops first.
fn advice_for_killed_task(spec: &ServiceSpec, starts_first: bool) -> Message {
    let has_visitors = !spec.routes.is_empty() || spec.published().next().is_some();
    if starts_first || !has_visitors {
        return advice!("to give it more time, raise stop_grace_period in the service");
    }
    // Two versions that write to the same files could damage them.
    let mounts = &spec.template.container.mounts;
    if mounts.iter().any(Mount::is_writable_data) {
        return advice!(
            "a higher stop_grace_period gives it more time, but visitors wait that long"
        );
    }
    advice!(
        "set deploy.update_config.order: start-first, so that visitors don't wait for it, and then raise stop_grace_period"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::{MountOptions, MountSource};

    #[test]
    fn a_longer_grace_period_is_advised_with_its_cost_for_visitors() {
        let mut spec = ServiceSpec::default();
        assert!(!advice_for_killed_task(&spec, false).contains("visitors"));

        spec.routes.push(Route::default());
        assert!(!advice_for_killed_task(&spec, true).contains("visitors"));
        assert!(advice_for_killed_task(&spec, false).contains("start-first"));

        spec.template.container.mounts.push(Mount {
            source: MountSource::Volume("data".into()),
            target: "/data".into(),
            read_only: false,
            options: MountOptions::default(),
        });
        let advice = advice_for_killed_task(&spec, false);
        assert!(advice.contains("visitors wait") && !advice.contains("start-first"));
    }
}
