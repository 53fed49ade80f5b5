//! Collects the facts by which a new release is judged.

use crate::site::{self, Measurement};
use api::model::{
    LEVEL_0_6, Release, ReleaseResult, ReleaseWatch, RollbackStep, SiteCheck, StackSpec, Timestamp,
};
use api::state::State;
use scheduler::releases::verdict::{broken_services, changed_services};

/// Returns the facts that only the Compose file has.
pub(super) fn of_file(stack: &StackSpec) -> ReleaseWatch {
    let mut watch = ReleaseWatch::default();
    for (name, service) in &stack.services {
        if service.is_built {
            watch.built.insert(name.clone());
        }
        if service.may_roll_back {
            watch.may_roll_back.insert(name.clone());
        }
    }
    watch
}

/// Adds the routes and ports of a release, each with its answer before the release. Leaves out the services that are stopped `after` it.
pub(super) fn add_site(
    before: &State,
    after: &State,
    release: &mut Release,
    measured: &Measurement,
) {
    // A site that the last release has broken would otherwise excuse this one.
    let last = before.applied_releases(&release.stack).next();
    let unfinished = last
        .filter(|last| may_break_site(before, last))
        .map(|last| &last.watch);

    let watch = &mut release.watch;
    let running = release
        .services
        .iter()
        .filter(|spec| !after.is_stopped(&spec.name));
    let checks: Vec<SiteCheck> = running.flat_map(site::checks_of).collect();
    for mut check in checks.iter().cloned() {
        check.before = measured.answer(former_address(&check, &checks, measured).unwrap_or(&check));
        let mut earlier = unfinished.iter().flat_map(|watch| &watch.checks);
        if let Some(earlier) =
            earlier.find(|earlier| earlier.is_at(&check) && earlier.before.works())
        {
            check.before = earlier.before;
        }
        if !check.url.is_empty() || check.before.works() {
            watch.checks.push(check);
        }
    }
    watch.listened = unfinished
        .map(|watch| watch.listened.clone())
        .unwrap_or_default();
    watch.listened.extend(measured.ports.iter().cloned());
    watch.listened.sort_by(|a, b| a.service.cmp(&b.service));
    watch.listened.dedup_by(|a, b| a.service == b.service);
    watch.awaits_site = !watch.checks.is_empty();
}

/// Returns the route that a new one replaces, if the release only gives it another host name or scheme.
fn former_address<'a>(
    check: &SiteCheck,
    all: &[SiteCheck],
    measured: &'a Measurement,
) -> Option<&'a SiteCheck> {
    if check.url.is_empty() || measured.checks.iter().any(|old| old.is_at(check)) {
        return None;
    }
    let mut dropped = measured
        .checks
        .iter()
        .filter(|old| !old.url.is_empty() && !all.iter().any(|new| new.is_at(old)));
    dropped.find(|old| old.service == check.service && path_of(&old.url) == path_of(&check.url))
}

fn path_of(url: &str) -> Option<&str> {
    url.splitn(4, '/').nth(3)
}

/// Returns true if a release that has not worked may be the reason why the site fails now.
fn may_break_site(state: &State, release: &Release) -> bool {
    let is_undone = release.returned().is_some_and(|back| {
        back.step == RollbackStep::Done && back.stays.is_empty() && back.problem.is_empty()
    }) && !release
        .watch
        .checks
        .iter()
        .any(|check| check.has_regressed());
    matches!(
        release.result,
        ReleaseResult::Deploying | ReleaseResult::Failed
    ) && !is_undone
        && !state.is_mended(release)
}

/// Adds the services that a switch changes, and those that fail already. `after` has the last result of the earlier releases.
pub(super) fn add_services(before: &State, after: &State, release: &mut Release, now: Timestamp) {
    if before.level() < LEVEL_0_6 {
        return;
    }
    let worked = after
        .applied_releases(&release.stack)
        .find(|earlier| earlier.result == ReleaseResult::Succeeded);
    release.watch.changed = changed_services(before, release, worked);
    if let Some(worked) = worked {
        release.watch.broken_before = broken_services(before, release, worked, now);
    }
}
