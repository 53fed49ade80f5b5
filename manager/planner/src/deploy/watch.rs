//! Stores the baseline by which a new release, or the update of a single service, is judged.

use crate::site::{self, Measurement};
use api::model::{
    FailureAction, LEVEL_0_6, LEVEL_0_7, Message, PageReport, Release, ReleaseResult, ReleaseWatch,
    Service, ServicePorts, ServiceSpec, SiteAnswer, SiteCheck, StackSpec, Timestamp, UpdateWatch,
};
use api::state::{Op, State};
use api::{message, warning};
use scheduler::judge::baseline::{broken_services, changed_services, serves_despite_failure};
use scheduler::judge::observe;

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
    let running = release
        .services
        .iter()
        .filter(|spec| !after.is_stopped(&spec.name));
    let mut pages = all_pages(running, measured);
    let mut ports = measured.ports.clone();

    let last = before.applied_releases(&release.stack).next();
    if let Some(last) = last.filter(|last| runs_unproven(before, last)) {
        inherit_pages(&mut pages, &last.watch.checks, |check| check.before);
        inherit_ports(&mut ports, &last.watch.listened);
    }
    // A rollback that succeeds makes the next one go further back, which for `--data` would lose more than the user meant.
    let target = before
        .applied_releases(&release.stack)
        .find(|earlier| Some(earlier.number) == release.restores);
    if let Some(target) = target {
        inherit_pages(&mut pages, &target.watch.checks, |check| check.after);
    }

    release.watch.checks = without_closed_ports(pages);
    release.watch.listened = ports;
    release.watch.awaits_site = true;
}

/// Returns true if some of a release runs that has neither passed nor been rolled back, or if the earlier version no longer works.
///
/// Its wrong answers must not excuse the next release. That one would succeed with a broken site, and later rollbacks would
/// return to it.
fn runs_unproven(state: &State, release: &Release) -> bool {
    release.result != ReleaseResult::Succeeded
        && !release.has_returned_well()
        && !state.is_mended(release)
}

/// Gives each page that doesn't work now its `answer` in `earlier`, if that one worked.
fn inherit_pages(
    pages: &mut [SiteCheck],
    earlier: &[SiteCheck],
    answer: fn(&SiteCheck) -> SiteAnswer,
) {
    for page in pages.iter_mut().filter(|page| !page.before.works()) {
        let old = earlier.iter().find(|old| old.is_at(page));
        if let Some(answer) = old.map(answer).filter(|answer| answer.works()) {
            page.before = answer;
            page.is_inherited = true;
        }
    }
}

/// Gives each service that doesn't listen now its `earlier` ports.
fn inherit_ports(ports: &mut Vec<ServicePorts>, earlier: &[ServicePorts]) {
    for old in earlier {
        ports.retain(|own| own.service != old.service || !own.open.is_empty());
        if ports.iter().all(|own| own.service != old.service) {
            ports.push(old.clone());
        }
    }
}

fn without_closed_ports(mut pages: Vec<SiteCheck>) -> Vec<SiteCheck> {
    pages.retain(|page| !page.url.is_empty() || page.before.works());
    pages
}

/// Returns the routes and published ports of some services, each with its present answer.
fn all_pages<'a>(
    specs: impl Iterator<Item = &'a ServiceSpec>,
    measured: &Measurement,
) -> Vec<SiteCheck> {
    let all: Vec<SiteCheck> = specs.flat_map(site::checks_of).collect();
    let mut pages = Vec::new();
    for check in &all {
        let present = measured.pages.iter().find(|page| page.is_at(check));
        let present = present.or_else(|| former_address(check, &all, measured));
        pages.push(SiteCheck {
            before: present
                .map(|page| measured.baseline_answer(page))
                .unwrap_or_default(),
            ..check.clone()
        });
    }
    pages
}

/// Returns the route that a new one replaces, if the update only gives it another host name or scheme.
fn former_address<'a>(
    check: &SiteCheck,
    all: &[SiteCheck],
    measured: &'a Measurement,
) -> Option<&'a PageReport> {
    if check.url.is_empty() {
        return None;
    }
    let mut dropped = measured
        .pages
        .iter()
        .filter(|old| !old.url.is_empty() && !all.iter().any(|new| old.is_at(new)));
    dropped.find(|old| old.service == check.service && path_of(&old.url) == path_of(&check.url))
}

fn path_of(url: &str) -> Option<&str> {
    url.splitn(4, '/').nth(3)
}

/// Adds the release that has served so far, the services that a switch changes, and those that fail already.
///
/// `after` has the last result of the earlier releases.
pub(super) fn add_services(before: &State, after: &State, release: &mut Release, now: Timestamp) {
    if before.level() < LEVEL_0_6 {
        return;
    }
    if before.level() >= LEVEL_0_7 {
        release.watch.served_before = served_despite_failure(before, after, release, now);
    }
    let served = after
        .served_before(release)
        .map(|served| after.as_served(served));
    release.watch.changed = changed_services(before, release, served.as_ref());
    if let Some(served) = &served {
        release.watch.broken_before = broken_services(before, release, served, now);
    }
    release.watch.awaits_site &= observe::release(after, release, now).may_need_probes();
}

/// Returns the number of the release that runs before `next`, if its site works although a worker has failed, or its watch has not ended.
fn served_despite_failure(
    before: &State,
    after: &State,
    next: &Release,
    now: Timestamp,
) -> Option<u32> {
    let last = after
        .applied_releases(&next.stack)
        .find(|earlier| earlier.number < next.number && earlier.undone().is_none())?;
    let has_failure = last.result == ReleaseResult::Failed || !last.watch.crashing.is_empty();
    // The tasks before a promoted release end with this deploy, so a return to them would be a cold start.
    let was_promoted = last.result == ReleaseResult::Replaced
        && next.restores.is_none()
        && last.watch.group.is_some()
        && !last.watch.awaits_promotion();
    ((has_failure || was_promoted) && serves_despite_failure(before, last, next, now))
        .then_some(last.number)
}

/// Returns the remarks about the judging of a new release. `before` is the state without it.
pub(super) fn remarks(before: &State, after: &State, release: &Release) -> Vec<Message> {
    let mut remarks = Vec::new();
    if before.level() < LEVEL_0_7 && !release.watch.checks.is_empty() {
        remarks.push(warning!(
            "the pages of this release are not checked, because a manager runs an earlier version"
        ));
    }
    let stack = after.stacks().get(release.stack.as_str());
    // Its updates return with their data.
    if stack.is_some_and(|stack| stack.auto_update.is_some()) {
        return remarks;
    }
    for spec in &release.services {
        let name = &spec.name;
        if before.service_by_name(name).is_none() && could_stay(release, spec) {
            remarks.push(message!(
                "service {name} writes to a volume, so a new image of it is not rolled back automatically";
                "if it is your own application, set failure_action: rollback under deploy.update_config. For a ready-made one, use x-auto-update"
            ));
        }
    }
    remarks
}

/// Returns true if a routed service would stay on a new image that fails (rule 5), and the file doesn't ask for that.
fn could_stay(release: &Release, spec: &ServiceSpec) -> bool {
    let mounts = &spec.template.container.mounts;
    spec.served_routes().next().is_some()
        && mounts.iter().any(|mount| mount.is_writable_data())
        && release.watch.may_roll_back.contains(&spec.name)
        && !release.watch.built.contains(&spec.name)
        && spec.update.failure_action != FailureAction::Rollback
}

/// Returns a service with its next configuration, if a transaction replaces its tasks, and the update can have a baseline.
fn replaced_service<'a>(state: &'a State, ops: &'a [Op]) -> Option<(&'a Service, &'a ServiceSpec)> {
    if state.level() < LEVEL_0_7 {
        return None;
    }
    ops.iter().rev().find_map(|op| {
        let Op::UpdateService { id, spec, .. } = op else {
            return None;
        };
        let old = state.services().get(id)?;
        let has_new_tasks = spec.template != old.spec.template || spec.ports != old.spec.ports;
        (has_new_tasks && !spec.job).then_some((old.as_ref(), spec.as_ref()))
    })
}

/// Returns the service that has to be measured before the transaction of [`super::single`].
#[must_use]
pub fn service_to_measure<'a>(state: &'a State, ops: &'a [Op]) -> Option<&'a Service> {
    replaced_service(state, ops).map(|(service, _)| service)
}

/// Returns the change that stores the baseline of a single service's update, which `ops` begin `at` this time.
#[must_use]
pub fn update_baseline(
    state: &State,
    ops: &[Op],
    measured: &Measurement,
    at: Timestamp,
) -> Option<Op> {
    let (service, spec) = replaced_service(state, ops)?;
    let mut pages = all_pages([spec].into_iter(), measured);
    let mut ports = measured.ports.clone();
    // The update before this one has no verdict yet.
    if let Some(earlier) = observe::update_watch(state, service) {
        inherit_pages(&mut pages, &earlier.checks, |check| check.before);
        inherit_ports(&mut ports, &earlier.listened);
    }
    let watch = UpdateWatch {
        started_at: at,
        checks: without_closed_ports(pages),
        listened: ports,
        report: None,
    };
    let has_listened = watch.listened.iter().any(|ports| !ports.open.is_empty());
    (has_listened || !watch.checks.is_empty()).then(|| state.put_record(&spec.name, watch))
}
