//! Marks a release whose new version keeps crashing soon after its success, so that a finding names it. This fails no release.

use super::Event;
use api::model::{CRASH_LOOP_MS, Release, ReleaseResult, Task, TaskState, Timestamp};
use api::state::State;

/// Time after a release's success in which a crash loop is attributed to it.
const WINDOW_MS: u64 = 3 * CRASH_LOOP_MS;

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
