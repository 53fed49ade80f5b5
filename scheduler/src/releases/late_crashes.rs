//! Crashes of a new version soon after its `monitor` period. A framework may need longer than that to load its code.
//!
//! Such a crash fails a release that is still deploying. A release that has succeeded gets a mark while the crashes go on.

use super::{Event, Fault};
use crate::orchestrate::reason;
use api::model::{
    CRASH_LOOP_MS, Release, ReleaseResult, START_TIME_MS, Service, Task, TaskState, Timestamp,
    UpdateState,
};
use api::state::State;

/// Time after a release's success in which a crash loop is attributed to it.
const WINDOW_MS: u64 = 3 * CRASH_LOOP_MS;

/// Returns the crash of a service that has finished its update while the release still waits for others, or for the site.
pub(super) fn fault(state: &State, release: &Release) -> Option<Fault> {
    if release.result != ReleaseResult::Deploying {
        return None;
    }
    let watch = &release.watch;
    watch
        .changed
        .difference(&watch.broken_before)
        .filter_map(|name| state.service_by_name(name))
        .filter(|service| !may_fail(service))
        .find_map(|service| {
            let crash = crash_after_update(state, release, service)?;
            Some(Fault::new(&service.spec.name, reason(crash)))
        })
}

/// Returns true if a service may fail by its settings.
fn may_fail(service: &Service) -> bool {
    service.spec.job || service.spec.update.max_failure_permille > 0
}

/// Returns a task of this release that has crashed since its service's update was completed, with no other program still starting.
fn crash_after_update<'a>(
    state: &'a State,
    release: &Release,
    service: &Service,
) -> Option<&'a Task> {
    let update = service.update.as_ref()?;
    let record = state.record::<Release>(&release.record_name())?;
    if update.state != UpdateState::Completed || update.ended_at < record.meta.created_at {
        return None;
    }
    let mut counts_from = update.ended_at;
    for other in other_programs(state, release, service) {
        counts_from = counts_from.max(end_of_start(other)?);
    }
    let crash = state.tasks_of_service(service.id).find(|task| {
        state.is_current(service, task)
            && is_crash(task)
            && task.meta.created_at >= update.started_at
            && task.meta.updated_at >= counts_from
    })?;
    Some(crash)
}

/// Returns the changed services that `service` may need, such as a database. They have another image, which the stack doesn't build.
fn other_programs<'a>(state: &'a State, release: &Release, service: &Service) -> Vec<&'a Service> {
    let watch = &release.watch;
    let image = &service.spec.template.container.image;
    watch
        .changed
        .difference(&watch.built)
        .filter_map(|name| state.service_by_name(name))
        .filter(|other| !other.spec.job && other.spec.template.container.image != *image)
        .map(AsRef::as_ref)
        .collect()
}

/// Returns the time by which a changed service must serve its clients, or `None` while its update goes on.
///
/// A task without a health check is ready before its program serves, so the start time begins after the update.
fn end_of_start(service: &Service) -> Option<Timestamp> {
    let Some(update) = &service.update else {
        let start_time_ms = service.spec.template.start_time_ms();
        return Some(service.meta.created_at.plus_ms(start_time_ms));
    };
    if !update.state.has_ended() {
        return None;
    }
    Some(update.ended_at.plus_ms(START_TIME_MS))
}

/// Returns the event that sets or clears the mark. Adds the time at which that may be due to `times`.
pub(super) fn event(
    state: &State,
    release: &Release,
    now: Timestamp,
    times: &mut Vec<Timestamp>,
) -> Option<Event> {
    let watch = &release.watch;
    if release.result != ReleaseResult::Succeeded
        || release.restores.is_some()
        || watch.changed.is_empty()
    {
        return None;
    }
    if !watch.crashing.is_empty() {
        let loop_end = end_of_loop(state, release, &watch.crashing, Timestamp::default());
        times.extend(loop_end);
        return loop_end
            .is_none_or(|end| end <= now)
            .then_some(Event::Crashing(None));
    }
    let succeeded_at = state
        .record::<Release>(&release.record_name())?
        .meta
        .updated_at;
    // A program may crash because a user has stopped its database.
    let has_stopped_service = state
        .services_of_stack(&release.stack)
        .any(|service| service.is_stopped());
    if now.since_ms(succeeded_at) >= WINDOW_MS || has_stopped_service {
        return None;
    }
    let crashing = watch
        .changed
        .difference(&watch.broken_before)
        .find(|name| {
            end_of_loop(state, release, name, succeeded_at).is_some_and(|end| end > now)
        })?;
    Some(Event::Crashing(Some(crashing.clone())))
}

/// Returns the time at which a service's crash loop counts as over, if a restarted task has crashed after `since`.
fn end_of_loop(
    state: &State,
    release: &Release,
    name: &str,
    since: Timestamp,
) -> Option<Timestamp> {
    let service = state.service_by_name(name)?;
    if service.spec.job || !release.has(name, &service.spec.template) {
        return None;
    }
    let crashes = state
        .tasks_of_service(service.id)
        .filter(|task| state.is_current(service, task) && is_repeated_crash(task));
    let last_at = crashes.map(|task| task.meta.updated_at).max()?;
    (last_at > since).then(|| last_at.plus_ms(CRASH_LOOP_MS))
}

fn is_repeated_crash(task: &Task) -> bool {
    task.restarts > 0 && is_crash(task)
}

/// Returns true if a task has failed soon after its start.
fn is_crash(task: &Task) -> bool {
    task.has_exited()
        && task.status.state == TaskState::Failed
        && task
            .status
            .ready_ms
            .is_none_or(|ready_ms| ready_ms < CRASH_LOOP_MS)
}
