//! The trial of a release's routes: on the present tasks before the switch, and on the new ones after it.

use api::model::{Release, Route, Service, ServiceStage, TaskTemplate, Timestamp};
use api::proto::PortTrial;
use api::state::State;
use scheduler::releases::{ClosedRoute, Event, Fault, progress, steps};

/// Time after which the tasks of a node that doesn't answer count as tried.
const SILENCE_MS: u64 = 15_000;
/// Time for which a task may listen on its route's port at another address only.
const OTHER_ADDRESS_MS: u64 = 10_000;

/// The trial of one route.
pub struct RouteCheck<'a> {
    pub service: &'a Service,
    /// Only the tasks with this template are tried.
    pub template: &'a TaskTemplate,
    pub route: &'a Route,
    /// The result, which the leader fills in.
    pub port: PortTrial,
}

/// Returns the trials that are possible now.
#[must_use]
pub fn due<'a>(state: &'a State, release: &'a Release, now: Timestamp) -> Vec<RouteCheck<'a>> {
    let mut checks = Vec::new();
    for name in &release.untried {
        let Some(service) = state.service_by_name(name) else {
            continue;
        };
        let mut template = &service.spec.template;
        let mut routes = Vec::new();
        if !release.is_applied()
            && let Some(next) = release.service(name)
        {
            template = &next.template;
            routes.extend(steps::routes_to_try(state, service, next));
        } else if progress(state, service, now).stage <= ServiceStage::Watched {
            routes.extend(service.spec.served_routes());
        }
        for route in routes {
            checks.push(RouteCheck {
                service,
                template,
                route,
                port: PortTrial::default(),
            });
        }
    }
    checks
}

/// Returns true while a trial would change nothing, because the new tasks aren't ready.
#[must_use]
pub fn awaits_tasks(state: &State, release: &Release, now: Timestamp) -> bool {
    release.is_applied()
        && release.untried.iter().all(|name| has_routes(state, name))
        && due(state, release, now).is_empty()
}

fn has_routes(state: &State, name: &str) -> bool {
    let service = state.service_by_name(name);
    service.is_some_and(|service| service.spec.served_routes().next().is_some())
}

/// Returns the event that follows from the results of [`due`].
pub(super) fn tried(
    state: &State,
    release: &Release,
    checks: &[RouteCheck<'_>],
    now: Timestamp,
) -> Event {
    let record = state.record::<Release>(&release.record_name());
    let changed_at = record
        .map(|record| record.meta.updated_at)
        .unwrap_or_default();
    let awaits_silent_nodes = now.since_ms(changed_at.or_long_ago(now)) < SILENCE_MS;

    let mut untried = release.untried.clone();
    untried.retain(|name| {
        let mut own = checks
            .iter()
            .filter(|check| check.service.spec.name == *name)
            .peekable();
        if own.peek().is_none() {
            // Its tasks aren't ready yet.
            return release.is_applied() && has_routes(state, name);
        }
        own.any(|check| {
            check.port.closed.is_some() || (awaits_silent_nodes && !check.port.untried.is_empty())
        })
    });

    // The task that has had the most time to open its port decides.
    let closed = checks
        .iter()
        .filter_map(|check| closed_route(release, check))
        .max_by_key(|route| route.ready_ms);
    Event::RoutesTried { untried, closed }
}

fn closed_route(release: &Release, check: &RouteCheck<'_>) -> Option<ClosedRoute> {
    let port = check.port.closed.as_ref()?;
    let spec = &check.service.spec;
    let verb = if release.is_applied() {
        "doesn't"
    } else {
        "wouldn't"
    };
    let reason = format!(
        "route {} {verb} answer: task {} {}",
        check.route.url(),
        check.port.task,
        port.text()
    );
    let ready_ms_max = if port.has_other_address {
        OTHER_ADDRESS_MS
    } else {
        spec.template.start_time_ms()
    };
    Some(ClosedRoute {
        fault: Fault::new(&spec.name, reason),
        ready_ms: check.port.ready_ms,
        ready_ms_max,
    })
}
