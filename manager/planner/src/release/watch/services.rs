//! The state of a release's services, as far as it explains the answers of its site.

use crate::site::Measurement;
use api::model::{
    Message, RELEASE_PATIENCE_MS, Release, START_TIME_MS, Service, ServicePorts, ServiceProgress,
    ServiceSpec, ServiceStage, Timestamp,
};
use api::state::State;
use scheduler::releases::{progress, verdict};
use std::collections::BTreeSet;

/// First port that Linux chooses by itself.
const FIRST_RANDOM_PORT: u32 = 32_768;

/// Progress of the services that a site needs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Readiness {
    /// A service has no ready task of the new version, so a failed request proves nothing.
    #[default]
    Replacing,
    /// The new version serves.
    Serving,
    /// All tasks have been replaced and watched, so the next probe may be the last.
    Settled,
}

/// The ports of the changed services, compared with those before the release. The greatest decides.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Listening {
    AsBefore,
    /// A service has moved a port to a loopback address.
    OnLoopback {
        service: String,
        port: u32,
    },
    /// A service lacks the port `missing`, and has opened another one.
    Elsewhere {
        service: String,
        missing: u32,
        port: u32,
    },
    /// A service lacks some of its ports, a new one has none, or a job still runs.
    Partly,
    /// A service that had ports has none.
    NotYet,
}

/// Returns the changed services that the release is judged by, without scheduled jobs.
fn changed_specs(release: &Release) -> impl Iterator<Item = &ServiceSpec> {
    let names = release
        .watch
        .changed
        .difference(&release.watch.broken_before);
    names
        .filter_map(|name| release.service(name))
        .filter(|spec| spec.schedule.is_none())
}

fn changed<'a>(state: &'a State, release: &'a Release) -> impl Iterator<Item = &'a Service> {
    changed_specs(release)
        .filter_map(|spec| state.service_by_name(&spec.name))
        .map(AsRef::as_ref)
}

fn ports_of<'a>(all: &'a [ServicePorts], service: &str) -> Option<&'a ServicePorts> {
    all.iter().find(|ports| ports.service == service)
}

pub(super) fn readiness(state: &State, release: &Release, now: Timestamp) -> Readiness {
    if release.rollback.is_some() {
        return readiness_after_return(state, release, now);
    }
    if verdict::has_settled(state, release, now) {
        return Readiness::Settled;
    }
    // The site doesn't need a worker, which may take minutes to finish its last job.
    let mut servers = changed(state, release).filter(|service| {
        let is_worker = ports_of(&release.watch.listened, &service.spec.name)
            .is_some_and(|ports| ports.open.is_empty());
        !is_worker && !service.spec.job && state.desired_tasks(service) > 0
    });
    let all_serve = servers.all(|service| {
        state
            .tasks_of_service(service.id)
            .any(|task| state.is_ready(task) && state.is_current(service, task))
    });
    if all_serve {
        Readiness::Serving
    } else {
        Readiness::Replacing
    }
}

fn readiness_after_return(state: &State, release: &Release, now: Timestamp) -> Readiness {
    let stages: Vec<ServiceStage> = returning(state, release, now)
        .map(|progress| progress.stage)
        .collect();
    let record = state.record::<Release>(&release.record_name());
    let waited_ms = record.map_or(0, |record| {
        now.since_ms(record.meta.updated_at.or_long_ago(now))
    });
    let works = stages.iter().all(|stage| *stage == ServiceStage::Works);
    // A program may end until its database has started.
    let is_stuck = waited_ms >= RELEASE_PATIENCE_MS
        && stages.iter().any(|stage| *stage >= ServiceStage::Troubled)
        && !stages.contains(&ServiceStage::Starting);
    if works || is_stuck {
        Readiness::Settled
    } else {
        Readiness::Replacing
    }
}

/// Returns the progress of each service that should work after the rollback.
fn returning(
    state: &State,
    release: &Release,
    now: Timestamp,
) -> impl Iterator<Item = ServiceProgress> {
    let services = state.services_of_stack(&release.stack).filter(|service| {
        let name = &service.spec.name;
        !service.spec.job
            && !release.watch.broken_before.contains(name)
            && !release.rollback.iter().any(|back| back.leaves_out(name))
    });
    services.map(move |service| progress(state, service, now))
}

/// Returns the reason why a service doesn't work after the rollback; empty if all do.
pub(super) fn problem(state: &State, release: &Release, now: Timestamp) -> Message {
    let troubled =
        returning(state, release, now).find(|progress| progress.stage >= ServiceStage::Troubled);
    troubled.map(|progress| progress.text).unwrap_or_default()
}

pub(super) fn listening(state: &State, release: &Release, measured: &Measurement) -> Listening {
    let each = changed(state, release).map(|service| {
        let name = &service.spec.name;
        if service.spec.job
            && state
                .tasks_of_service(service.id)
                .any(|task| task.is_running())
        {
            return Listening::Partly;
        }
        match (
            ports_of(&release.watch.listened, name),
            ports_of(&measured.ports, name),
        ) {
            (Some(before), Some(after)) => compare_ports(before, after),
            (None, Some(after)) if after.open.is_empty() => Listening::Partly,
            _ => Listening::AsBefore,
        }
    });
    each.max().unwrap_or(Listening::AsBefore)
}

/// Returns the ports that are gone. A program may get other high ports at each start, so as many new ones replace those.
fn missing_ports(before: &BTreeSet<u32>, after: &BTreeSet<u32>) -> BTreeSet<u32> {
    let mut missing = before - after;
    if after.range(FIRST_RANDOM_PORT..).count() >= before.range(FIRST_RANDOM_PORT..).count() {
        missing.retain(|port| *port < FIRST_RANDOM_PORT);
    }
    missing
}

fn compare_ports(before: &ServicePorts, after: &ServicePorts) -> Listening {
    let missing = missing_ports(&before.open, &after.open);
    if let Some(port) = missing.intersection(&after.loopback).next() {
        Listening::OnLoopback {
            service: after.service.clone(),
            port: *port,
        }
    } else if missing.is_empty()
        && missing_ports(&before.loopback, &(&after.loopback | &after.open)).is_empty()
    {
        Listening::AsBefore
    } else if !missing.is_empty() && after.open.is_empty() {
        Listening::NotYet
    } else if let Some(missing) = missing.first()
        && let Some(port) = after.open.difference(&before.open).next()
    {
        Listening::Elsewhere {
            service: after.service.clone(),
            missing: *missing,
            port: *port,
        }
    } else {
        Listening::Partly
    }
}

/// Returns true if a release replaces a server with data that is not the application itself.
pub(super) fn restarts_database(release: &Release) -> bool {
    changed_specs(release).any(|spec| {
        let ports = ports_of(&release.watch.listened, &spec.name);
        !spec.job
            && spec.routes.is_empty()
            && !release.watch.built.contains(&spec.name)
            && ports.is_none_or(|ports| !ports.open.is_empty())
            && spec
                .template
                .container
                .mounts
                .iter()
                .any(|mount| mount.is_writable_data())
    })
}

/// Returns the longest time that a changed service gets to start.
pub(super) fn start_time_ms(release: &Release) -> u64 {
    changed_specs(release)
        .map(|spec| spec.template.start_time_ms())
        .max()
        .unwrap_or(START_TIME_MS)
}

/// Returns the changed services that may have failed the requests to the service `front`, the most likely first.
#[must_use]
pub fn suspects<'a>(release: &'a Release, front: &str) -> Vec<&'a str> {
    let names = changed_specs(release)
        .filter(|spec| !spec.job)
        .map(|spec| spec.name.as_str());
    let mut servers: Vec<&str> = names
        .filter(|name| {
            *name == front
                || ports_of(&release.watch.listened, name)
                    .is_none_or(|ports| !ports.open.is_empty())
        })
        .collect();
    servers.sort_by_key(|name| (!release.watch.built.contains(*name), *name != front));
    servers
}

pub(super) fn culprit<'a>(release: &'a Release, front: &'a str) -> &'a str {
    suspects(release, front).first().copied().unwrap_or(front)
}
