//! Finds the tasks whose output may explain the failure of a release.

use api::model::{FailureCause, Release, ReleaseResult, Task};
use api::state::State;

/// Largest number of services whose output is shown.
const SERVICES_MAX: usize = 3;

/// Returns one task of the release for each service that may have caused its failure.
#[must_use]
pub fn tasks<'a>(state: &'a State, release: &Release) -> Vec<&'a Task> {
    if release.result != ReleaseResult::Failed || !release.is_applied() {
        return Vec::new();
    }
    let names = match release.cause {
        FailureCause::Requests | FailureCause::Route => changed_servers(release),
        FailureCause::Crash | FailureCause::Job => vec![release.culprit.as_str()],
        _ => Vec::new(),
    };
    names
        .into_iter()
        .filter_map(|name| last_task(state, release, name))
        .take(SERVICES_MAX)
        .collect()
}

/// Returns the judge's suspect, and then the other changed services that may have failed a request.
fn changed_servers(release: &Release) -> Vec<&str> {
    let watch = &release.watch;
    let mut names = vec![release.culprit.as_str()];
    for name in watch.changed.difference(&watch.broken_before) {
        let is_job = release.service(name).is_none_or(|spec| spec.job);
        let had_no_port = watch
            .listened
            .iter()
            .any(|ports| ports.service == *name && ports.open.is_empty());
        if *name != release.culprit && !is_job && !had_no_port {
            names.push(name);
        }
    }
    names
}

fn last_task<'a>(state: &'a State, release: &Release, name: &str) -> Option<&'a Task> {
    let tasks = state
        .tasks_of_service(state.service_by_name(name)?.id)
        .filter(|task| {
            task.has_started()
                && state
                    .template(task)
                    .is_some_and(|template| release.has(name, template))
        });
    let last = tasks.max_by_key(|task| {
        (
            task.template_revision,
            task.has_exited(),
            task.status.ready_ms,
            task.meta.created_at,
        )
    });
    last.map(AsRef::as_ref)
}
