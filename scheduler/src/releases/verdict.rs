//! The services that a release is judged by, and the failures after which its stack returns.

use super::progress::{self, STABLE_MS};
use super::{Event, Fault, Judged, judge, late_crashes};
use api::model::{
    FailureCause, Release, ReleaseResult, Service, ServiceSpec, ServiceStage, Timestamp,
};
use api::state::State;
use std::collections::BTreeSet;

/// Returns the services of a release that get new tasks at its switch, or that the last working release had otherwise.
#[must_use]
pub fn changed_services(
    before: &State,
    release: &Release,
    worked: Option<&Release>,
) -> BTreeSet<String> {
    let changed = release.services.iter().filter(|spec| {
        let keeps_tasks = before.service_by_name(&spec.name).is_some_and(|old| {
            old.spec.template == spec.template
                && old.spec.ports == spec.ports
                && old.paused().is_none()
        });
        !keeps_tasks || !worked.is_some_and(|worked| worked.has(&spec.name, &spec.template))
    });
    changed.map(|spec| spec.name.clone()).collect()
}

/// Returns the services that already fail with the configuration of the last working release, and so can't fail the next one.
#[must_use]
pub fn broken_services(
    before: &State,
    release: &Release,
    worked: &Release,
    now: Timestamp,
) -> BTreeSet<String> {
    let mut broken = BTreeSet::new();
    let mut changes_other = false;
    let last = before
        .applied_releases(&release.stack)
        .next()
        .unwrap_or(worked);
    for spec in &release.services {
        let is_changed = release.watch.changed.contains(&spec.name);
        let is_worker = is_worker(release, spec);
        // A failed release may have broken a service for good, as with a migration. The next one must not pass for its repair.
        let is_old_fault =
            last.number == worked.number || last.watch.broken_before.contains(&spec.name);
        match earlier_failure(before, spec, worked, now) {
            Some(FailureCause::Crash) if is_worker => {
                broken.insert(spec.name.clone());
            }
            Some(_) if !is_changed && is_old_fault => {
                broken.insert(spec.name.clone());
            }
            _ => changes_other |= is_changed && !spec.job,
        }
    }
    // A worker may share the site's new image. A release that changes nothing else is meant to repair the worker.
    if !changes_other {
        broken.retain(|name| !release.watch.changed.contains(name));
    }
    broken
}

fn earlier_failure(
    before: &State,
    spec: &ServiceSpec,
    worked: &Release,
    now: Timestamp,
) -> Option<FailureCause> {
    let old = before.service_by_name(&spec.name)?;
    let (progress, _) = progress::watched(before, old, STABLE_MS, now);
    (progress.stage >= ServiceStage::Retrying && worked.has(&spec.name, &old.spec.template))
        .then_some(progress.cause)
}

/// Returns true if neither visitors nor other services need a service.
fn is_worker(release: &Release, spec: &ServiceSpec) -> bool {
    let mut dependencies = release.services.iter().flat_map(|other| &other.depends_on);
    spec.routes.is_empty()
        && spec.published().next().is_none()
        && dependencies.all(|on| on.service != spec.name)
}

/// Returns true if a release lacks only the last probe of its site.
#[must_use]
pub fn has_settled(state: &State, release: &Release, now: Timestamp) -> bool {
    is_settled(state, release, &judge(state, release, now, &mut Vec::new()))
}

pub(super) fn is_settled(state: &State, release: &Release, services: &[Judged<'_>]) -> bool {
    let awaits_removals = release
        .leaving
        .iter()
        .any(|leaving| state.services().contains_key(&leaving.service));
    services.iter().all(Judged::works) && release.untried.is_empty() && !awaits_removals
}

/// Returns the event that starts the rollback as soon as a changed service has failed. Its restarts would keep the site down.
pub(super) fn rollback(state: &State, release: &Release, services: &[Judged<'_>]) -> Option<Event> {
    if let Some(fault) = late_crashes::fault(state, release) {
        return Some(Event::FailedWithRollback {
            cause: FailureCause::Crash,
            fault,
            to: target(state, release)?,
        });
    }
    let changed = services
        .iter()
        .filter(|judged| release.watch.changed.contains(&judged.spec.name));
    let failed = changed
        .filter_map(|judged| state.service_by_name(&judged.spec.name))
        .find(|service| has_failed(state, service))?;
    let update = failed.paused()?;
    Some(Event::FailedWithRollback {
        cause: update.cause,
        fault: Fault::new(&failed.spec.name, &update.message),
        to: target(state, release)?,
    })
}

fn has_failed(state: &State, service: &Service) -> bool {
    let Some(update) = service.paused() else {
        return false;
    };
    if update.is_final {
        return true;
    }
    matches!(update.cause, FailureCause::Crash | FailureCause::Route)
        && state
            .tasks_of_service(service.id)
            .any(|task| task.has_exited())
}

/// Returns the event that starts the rollback, if another event has just turned `old` into the failed release `new`.
pub(super) fn after_failure(state: &State, old: &Release, new: &Release) -> Option<Event> {
    let is_of_new_version = match new.cause {
        FailureCause::Crash | FailureCause::Route | FailureCause::Requests | FailureCause::Job => {
            true
        }
        // The release only waits, or has changed no service.
        FailureCause::None
        | FailureCause::Rejected
        | FailureCause::NoNode
        | FailureCause::Dependency
        | FailureCause::Image
        | FailureCause::Backup
        | FailureCause::Restore
        | FailureCause::Conflict => false,
    };
    let has_failed = old.is_open() && new.is_applied() && new.result == ReleaseResult::Failed;
    if !has_failed || !is_of_new_version || new.rollback.is_some() {
        return None;
    }
    Some(Event::FailedWithRollback {
        cause: new.cause,
        fault: Fault::new(&new.culprit, &new.reason),
        to: target(state, new)?,
    })
}

/// Returns the number of the release to return to. There is none once a user has stepped in.
fn target(state: &State, release: &Release) -> Option<u32> {
    let is_untouched = release.services.iter().all(|spec| {
        state.service_by_name(&spec.name).is_some_and(|service| {
            service.spec.template.follows(&spec.template)
                || progress::of_rollback(service).is_some()
        })
    });
    let newest = state.releases(&release.stack).next()?.content;
    if !is_untouched || newest.restores.is_some() {
        return None;
    }
    Some(state.automatic_rollback_target(release)?.number)
}
