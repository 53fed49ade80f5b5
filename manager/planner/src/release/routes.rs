//! The trial of a release's changed routes before its switch, on the tasks that run already. After the switch, the probes of
//! [`crate::watch`] reach every route.

use api::model::{Release, Route, Service, TaskTemplate, Timestamp};
use api::proto::PortTrial;
use api::state::State;
use scheduler::releases::steps::{self, Step};
use scheduler::releases::{Event, Fault};

/// Time after which the tasks of a node that doesn't answer count as tried.
const SILENCE_MS: u64 = 15_000;

/// The trial of one route.
pub struct RouteCheck<'a> {
    pub service: &'a Service,
    /// Only the tasks with this template are tried.
    pub template: &'a TaskTemplate,
    pub route: &'a Route,
    /// The result, which the leader fills in.
    pub port: PortTrial,
}

/// Returns the trials that a release still needs.
#[must_use]
pub fn due<'a>(state: &'a State, release: &'a Release) -> Vec<RouteCheck<'a>> {
    let mut checks = Vec::new();
    for name in &release.untried {
        let Some((service, next)) = state.service_by_name(name).zip(release.service(name)) else {
            continue;
        };
        for route in steps::routes_to_try(state, service, next) {
            checks.push(RouteCheck {
                service,
                template: &next.template,
                route,
                port: PortTrial::default(),
            });
        }
    }
    checks
}

/// Returns the event that follows from the results of [`due`].
pub(super) fn tried(
    state: &State,
    release: &Release,
    checks: &[RouteCheck<'_>],
    now: Timestamp,
) -> Event {
    if let Some(fault) = checks.iter().find_map(closed_route) {
        return Event::StepFailed {
            step: Step::TryRoutes,
            fault,
            is_lasting: false,
        };
    }
    let changed_at = state
        .record::<Release>(&release.record_name())
        .map(|record| record.meta.updated_at)
        .unwrap_or_default();
    let awaits_silent_nodes = now.since_ms(changed_at.or_long_ago(now)) < SILENCE_MS;

    let mut untried = release.untried.clone();
    untried.retain(|name| {
        let mut own = checks
            .iter()
            .filter(|check| check.service.spec.name == *name);
        awaits_silent_nodes && own.any(|check| !check.port.untried.is_empty())
    });
    Event::RoutesTried { untried }
}

fn closed_route(check: &RouteCheck<'_>) -> Option<Fault> {
    let reason = format!(
        "route {} wouldn't answer: task {} {}",
        check.route.url(),
        check.port.task,
        check.port.closed.as_ref()?.text()
    );
    Some(Fault::new(&check.service.spec.name, reason))
}
