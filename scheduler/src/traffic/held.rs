//! Finds the pages that a new task has to pass before it gets requests.
//!
//! These are the pages of its own routes. An application without routes has those of the web server in front of it.

use super::{Stage, running_release, stage};
use api::model::{LEVEL_0_7, Release, ReleaseResult, RollbackStep, Route, Service};
use api::state::State;

/// The page of a route.
pub struct Page<'a> {
    /// Service that has the route.
    pub service: &'a Service,
    pub route: &'a Route,
}

/// Returns the pages that a new task of a service has to pass: those that worked before the release, and that only it can spoil.
///
/// There are none once the release has a verdict and the task stays.
#[must_use]
pub fn awaited_pages<'a>(state: &'a State, service: &'a Service) -> Vec<Page<'a>> {
    let mut pages = protected_pages(state, service);
    pages.retain(|page| {
        page.service.id == service.id || !leads_to_earlier_version(state, page.service)
    });
    pages
}

/// Returns the pages that worked before the release that replaces a service's tasks, and that these tasks answer.
fn protected_pages<'a>(state: &'a State, service: &'a Service) -> Vec<Page<'a>> {
    let Some(release) = replacing_release(state, service) else {
        return Vec::new();
    };
    let mut routed = vec![service];
    if service.spec.routes.is_empty() {
        let stack = state.services_of_stack(&release.stack).map(AsRef::as_ref);
        routed.extend(stack.filter(|front| back_end(release, front) == Some(&service.spec.name)));
    }

    let mut pages = Vec::new();
    for service in routed {
        let routes = service.spec.served_routes();
        let worked = routes.filter(|route| has_worked(release, route));
        pages.extend(worked.map(|route| Page { service, route }));
    }
    pages
}

/// Returns true while the requests for a web server wait, because the application behind it has no task that has passed.
#[must_use]
pub fn awaits_back_end(state: &State, front: &Service) -> bool {
    let Some(back_end) = present_back_end(state, front) else {
        return false;
    };
    let mut tasks = state.tasks_of_service(back_end.id);
    !back_end.is_off()
        && !tasks.any(|task| task.is_ready() && task.traffic.is_admitted())
        && protected_pages(state, back_end)
            .iter()
            .any(|page| page.service.id == front.id)
}

/// Returns true while the pages of a web server may come from an earlier version of the application behind it.
///
/// A migration may have broken that version, and only its replacement repairs the pages.
pub(crate) fn leads_to_earlier_version(state: &State, front: &Service) -> bool {
    let Some(back_end) = present_back_end(state, front) else {
        return false;
    };
    // The probes of a trial go to the web server's candidates, which reach only other candidates.
    if stage(state, front) == Some(Stage::Trial) {
        return false;
    }
    state.tasks_of_service(back_end.id).any(|task| {
        state.is_ready(task) && !task.traffic.is_aside() && !state.is_current(back_end, task)
    })
}

fn present_back_end<'a>(state: &'a State, front: &Service) -> Option<&'a Service> {
    let name = back_end(running_release(state, front)?, front)?;
    state.service_by_name(name).map(AsRef::as_ref)
}

/// Returns the release that replaces a service's tasks, by its switch or by its automatic rollback.
fn replacing_release<'a>(state: &'a State, service: &Service) -> Option<&'a Release> {
    let spec = &service.spec;
    let release = running_release(state, service)?;
    if !release.watch.awaits_site || state.level() < LEVEL_0_7 {
        return None;
    }
    let is_changed =
        release.watch.changed.contains(&spec.name) && release.has(&spec.name, &spec.template);
    let is_replacing = match release.rollback.as_ref().map(|rollback| rollback.step) {
        None => is_changed && release.result == ReleaseResult::Deploying,
        Some(RollbackStep::Due) => is_changed,
        Some(RollbackStep::Switched) => true,
        Some(RollbackStep::Done | RollbackStep::Refused) => false,
    };
    is_replacing.then_some(release)
}

/// Returns the application behind a ready-made web server: the only service in its `depends_on` that the stack builds and that listened.
///
/// With several applications, the visitors of one must not wait for another.
fn back_end<'a>(release: &Release, front: &'a Service) -> Option<&'a String> {
    let watch = &release.watch;
    if watch.built.contains(&front.spec.name) {
        return None;
    }
    let needed = front.spec.depends_on.iter().map(|on| &on.service);
    let mut applications = needed.filter(|name| {
        let mut listened = watch.listened.iter();
        watch.built.contains(*name)
            && listened.any(|ports| ports.service == **name && !ports.open.is_empty())
    });
    let only = applications.next()?;
    applications.next().is_none().then_some(only)
}

/// Returns true if the page of a route worked when a release began.
#[must_use]
pub fn has_worked(release: &Release, route: &Route) -> bool {
    let url = route.url();
    let mut checks = release.watch.checks.iter();
    checks.any(|check| check.url == url && check.before.works() && !check.is_inherited)
}
