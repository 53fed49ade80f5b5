//! Collects the evidence on an update from the state.

mod obstacles;
mod slots;

use super::baseline::{dependencies, is_worker, serves};
use super::{
    Baseline, Change, Evidence, Extent, Failure, Observations, Role, ServiceObservation,
    SlotObservation, database,
};
use crate::orchestrate::{dependencies::awaited, update_policy};
use crate::traffic::leads_to_earlier_version;
use api::model::{
    FailureAction, LEVEL_0_7, Release, ReleaseGroup, ReleaseResult, Service, ServiceSpec,
    Timestamp, UpdateState, UpdateStatus, UpdateWatch,
};
use api::state::State;
use slots::Window;
use std::collections::BTreeSet;

/// Returns the evidence on a release after its switch, or on its automatic rollback.
#[must_use]
pub fn release(state: &State, release: &Release, now: Timestamp) -> Evidence {
    let mut baseline = Baseline::of_release(release);
    baseline.can_roll_back = crate::releases::rollback_target(state, release).is_some();
    let started_at = switch_time(state, release).or_long_ago(now);
    let troubled_since = release.troubled_at.unwrap_or(now).min(now);
    let trial = Trial::of(state, release);
    let unit = ReleaseUnit {
        state,
        release,
        trial,
        baseline: &baseline,
        needed: dependencies(release.services.iter()),
        earlier: state.served_before(release),
        started_at,
        troubled_since,
        now,
    };
    // Managers of an earlier version would drop the report.
    let is_probed = release.watch.awaits_site && state.level() >= LEVEL_0_7;
    let observations = Observations {
        started_at,
        services: unit
            .services()
            .map(|service| unit.observe(service))
            .collect(),
        site: is_probed.then(|| release.watch.report.clone().unwrap_or_default()),
        migrations: migrations(state, release),
        troubled_since,
        other_databases_until: Timestamp::default(),
        awaits_promotion: trial.is_some_and(|trial| trial.promoted_at.is_none()),
        is_gated: release.gate.is_some(),
        promoted_at: trial
            .and_then(|trial| trial.promoted_at)
            .unwrap_or_default(),
    };
    Evidence {
        baseline,
        observations,
    }
}

/// The part of a release that visitors reach only after a promotion: a group, or all behind a gate.
#[derive(Clone, Copy)]
struct Trial<'a> {
    /// Services that start after the promotion.
    deferred: &'a BTreeSet<String>,
    promoted_at: Option<Timestamp>,
}

impl<'a> Trial<'a> {
    fn of(state: &State, release: &'a Release) -> Option<Self> {
        if release.returned().is_some() {
            return None;
        }
        if let Some(gate) = &release.gate {
            return Some(Self {
                deferred: &gate.deferred,
                promoted_at: gate.opened_at,
            });
        }
        let group = release.watch.group.as_ref()?;
        Some(Self {
            deferred: &group.deferred,
            promoted_at: group.promoted_at.map(|_| promotion_time(state, group)),
        })
    }
}

/// Returns the time at which the services of a release got their present configurations.
fn switch_time(state: &State, release: &Release) -> Timestamp {
    if let Some(at) = release.watch.switched_at {
        return at;
    }
    let record = state.record::<Release>(&release.record_name());
    record.map_or(Timestamp::default(), |record| record.meta.created_at)
}

/// Returns the time of a group's promotion, or the later one at which an old task has ended that still had clients.
fn promotion_time(state: &State, group: &ReleaseGroup) -> Timestamp {
    let mut latest = group.promoted_at.unwrap_or_default();
    let names = group.stopped_early.iter();
    for service in names.filter_map(|name| state.service_by_name(name)) {
        let earlier = state
            .tasks_of_service(service.id)
            .filter(|task| !state.is_current(service, task));
        latest = earlier.fold(latest, |latest, task| latest.max(task.meta.updated_at));
    }
    latest
}

/// Returns the jobs of a release that others wait for, and that have started with its configuration.
fn migrations(state: &State, release: &Release) -> Vec<String> {
    let changed = release.watch.changed.iter();
    let jobs = changed
        .filter_map(|name| state.service_by_name(name))
        .filter(|job| state.is_awaited_job(job) && release.has(&job.spec.name, &job.spec.template))
        .filter(|job| release.returned().is_none() && !job.is_skipped());
    jobs.filter(|job| {
        state
            .tasks_of_service(job.id)
            .any(|task| state.is_current(job, task) && task.has_started())
    })
    .map(|job| job.spec.name.clone())
    .collect()
}

/// A release whose services are observed.
struct ReleaseUnit<'a> {
    state: &'a State,
    release: &'a Release,
    /// Absent after the rollback.
    trial: Option<Trial<'a>>,
    baseline: &'a Baseline,
    /// Services that others depend on.
    needed: BTreeSet<&'a str>,
    /// The release that served before.
    earlier: Option<&'a Release>,
    started_at: Timestamp,
    troubled_since: Timestamp,
    now: Timestamp,
}

impl<'a> ReleaseUnit<'a> {
    /// Returns the services that count: those of the release, or after its rollback those that were rolled back.
    fn services(&self) -> impl Iterator<Item = &'a Service> {
        let release = self.release;
        let waiting = self.trial.filter(|trial| trial.promoted_at.is_none());
        let all = self.state.services_of_stack(&release.stack);
        all.map(AsRef::as_ref).filter(move |service| {
            let name = &service.spec.name;
            let belongs = match release.returned() {
                Some(rollback) => !service.spec.job && !rollback.keeps_for_data(name),
                None => release.service(name).is_some(),
            };
            let is_waiting = waiting.is_some_and(|trial| trial.deferred.contains(name));
            belongs && !is_waiting && !release.watch.broken_before.contains(name)
        })
    }

    fn observe(&self, service: &Service) -> ServiceObservation {
        let spec = &service.spec;
        let watch = &self.release.watch;
        let is_rolled_back = self.release.returned().is_some();
        let update = open_update(service);
        let is_changed = if is_rolled_back {
            let updated_at = service.update.as_ref().map(|update| update.started_at);
            updated_at.unwrap_or(service.meta.created_at) >= self.started_at
        } else {
            watch.changed.contains(&spec.name)
        };
        let is_added = !is_rolled_back
            && self.release.result == ReleaseResult::Deploying
            && self
                .earlier
                .is_some_and(|earlier| earlier.service(&spec.name).is_none());

        let is_built = watch.built.contains(&spec.name);
        let mut observed = settings(self.state, service, update);
        observed.role = role(spec, self.baseline, &self.needed, is_built);
        observed.is_deferred = self
            .trial
            .is_some_and(|trial| trial.deferred.contains(&spec.name));
        // A worker may listen, as for its metrics.
        let has_visitors = !spec.routes.is_empty() || spec.published().next().is_some();
        if observed.is_deferred && observed.role == Role::Server && !has_visitors {
            observed.role = Role::Worker;
        }
        let served = self.earlier.and_then(|earlier| earlier.service(&spec.name));
        observed.is_new = !is_rolled_back && served.is_none();
        observed.is_changed = is_changed;
        observed.is_built = is_built;
        observed.leads_to_earlier_version = leads_to_earlier_version(self.state, service);
        // A second failure changes nothing about a rollback, so it gets all the time to succeed.
        observed.may_restart |= is_rolled_back;
        if is_added && !spec.job {
            observed.monitor_ms = spec.update.monitor_ms;
        }

        let window = Window {
            since: update.map_or(self.started_at, |update| update.started_at),
            troubled_since: self.troubled_since,
            // A release that has failed may stay open for days.
            forgets_after_ms: (self.release.result == ReleaseResult::Failed && !is_rolled_back)
                .then_some(observed.monitor_ms.max(slots::RESTARTED_MS)),
            is_of_release: true,
            is_exit_a_crash: is_exit_a_crash(spec, self.baseline),
            now: self.now,
        };
        observed.slots = slots::observe(self.state, service, &window);
        observed.tolerated_slots = tolerated_slots(service, &observed);
        if !is_rolled_back
            && let Some(obstacle) = obstacles::of_service(self.state, service, served)
        {
            observed.slots.push(SlotObservation {
                obstacle: Some(obstacle),
                ..SlotObservation::default()
            });
        }
        if !is_rolled_back && observed.given_up.is_none() {
            observed.given_up = own_rollback(service, self.release);
        }
        observed
    }
}

/// Returns the evidence on the update of a single service.
#[must_use]
pub fn update(state: &State, service: &Service, status: &UpdateStatus, now: Timestamp) -> Evidence {
    let mut evidence = update_alone(state, service, status, now);
    let observations = &mut evidence.observations;
    if observations.site.is_some() || super::tasks::is_troubled(observations) {
        observations.other_databases_until = other_databases_until(state, service, status, now);
    }
    evidence
}

fn update_alone(
    state: &State,
    service: &Service,
    status: &UpdateStatus,
    now: Timestamp,
) -> Evidence {
    let spec = &service.spec;
    let watch = update_watch(state, service);
    let baseline = Baseline {
        pages: watch.map(|watch| watch.checks.clone()).unwrap_or_default(),
        ports: watch
            .map(|watch| watch.listened.clone())
            .unwrap_or_default(),
        can_roll_back: false,
        change: Change::Update,
    };
    let release = spec
        .stack
        .as_deref()
        .and_then(|stack| state.applied_releases(stack).next());
    let is_built = release.is_some_and(|release| release.watch.built.contains(&spec.name));

    let mut observed = settings(state, service, Some(status));
    observed.role = role(spec, &baseline, &BTreeSet::new(), is_built);
    observed.is_changed = true;
    let window = Window {
        since: status.started_at,
        troubled_since: status.started_at.min(now),
        // Without pages to wait for, each task is watched for `monitor`, and a paused update may recover.
        forgets_after_ms: watch.is_none().then_some(observed.monitor_ms),
        is_of_release: false,
        is_exit_a_crash: is_exit_a_crash(spec, &baseline),
        now,
    };
    observed.slots = slots::observe(state, service, &window);
    observed.tolerated_slots = tolerated_slots(service, &observed);

    let observations = Observations {
        started_at: status.started_at.or_long_ago(now),
        services: vec![observed],
        site: watch.map(|watch| watch.report.clone().unwrap_or_default()),
        troubled_since: window.troubled_since,
        ..Observations::default()
    };
    Evidence {
        baseline,
        observations,
    }
}

/// Returns the baseline and the report of a service's update, while that runs outside a release.
#[must_use]
pub fn update_watch<'a>(state: &'a State, service: &Service) -> Option<&'a UpdateWatch> {
    let status = service.update.as_ref()?;
    let watch = state.record::<UpdateWatch>(&service.spec.name)?.content;
    let is_running = status.state == UpdateState::Updating && !service.is_stopped();
    (is_running && watch.started_at == status.started_at).then_some(watch)
}

/// Returns the time until which another service of the stack is starting because of an update of its own, if that is a database or
/// listens without a route.
fn other_databases_until(
    state: &State,
    service: &Service,
    status: &UpdateStatus,
    now: Timestamp,
) -> Timestamp {
    let mut until = Timestamp::default();
    let Some(stack) = &service.spec.stack else {
        return until;
    };
    // A release has measured the ports of the databases that it has changed.
    let release = state.applied_releases(stack).next();
    let baseline = release.map(Baseline::of_release).unwrap_or_default();
    let report = release.and_then(|release| release.watch.report.as_ref());

    for other in state.services_of_stack(stack) {
        let Some(update) = &other.update else {
            continue;
        };
        let overlaps = !update.state.has_ended() || update.ended_at > status.started_at;
        // `docker stack deploy` updates a web server and the program behind it separately, in any order.
        let is_back_end = other.spec.routes.is_empty() && update_watch(state, other).is_some();
        let is_needed = is_back_end || database::is_database(&other.spec, &baseline, false);
        if other.id == service.id || !overlaps || !is_needed {
            continue;
        }
        let mut observations = update_alone(state, other, update, now).observations;
        for observed in &mut observations.services {
            observed.role = Role::Database;
        }
        let site = observations.site.as_ref().or(report);
        for observed in &observations.services {
            until = until.max(database::starting_until(observed, site).unwrap_or_default());
        }
    }
    until
}

fn open_update(service: &Service) -> Option<&UpdateStatus> {
    service
        .update
        .as_ref()
        .filter(|update| !update.state.has_ended())
}

/// Returns the part of an observation that follows from a service's settings.
fn settings(state: &State, service: &Service, update: Option<&UpdateStatus>) -> ServiceObservation {
    let spec = &service.spec;
    let policy = update_policy(service);
    let replaces_tasks = update.is_some() && !spec.job;
    let health_check = spec.template.container.healthcheck.as_ref();
    let halted = service.paused().filter(|paused| paused.is_final);
    ServiceObservation {
        name: spec.name.clone(),
        may_restart: !replaces_tasks || policy.failure_action == FailureAction::Continue,
        start_period_ms: health_check
            .and_then(|check| check.start_period_ms)
            .unwrap_or(0),
        monitor_ms: if replaces_tasks { policy.monitor_ms } else { 0 },
        awaits_dependency: awaited(state, service).is_some(),
        given_up: halted.map(|paused| failure_of(service, paused)),
        ..ServiceObservation::default()
    }
}

fn role(spec: &ServiceSpec, baseline: &Baseline, needed: &BTreeSet<&str>, is_built: bool) -> Role {
    if spec.job {
        Role::Job
    } else if database::is_database(spec, baseline, is_built) {
        Role::Database
    } else if is_worker(spec, baseline, needed) {
        Role::Worker
    } else {
        Role::Server
    }
}

/// Returns true if an exit with 0 is a crash (rule 3). A server that has gone into the background ends like that.
fn is_exit_a_crash(spec: &ServiceSpec, baseline: &Baseline) -> bool {
    !spec.job && serves(spec, baseline)
}

fn tolerated_slots(service: &Service, observed: &ServiceObservation) -> usize {
    if observed.may_restart {
        return 0;
    }
    let permille = update_policy(service).max_failure_permille as usize;
    observed.slots.len() * permille / 1000
}

/// Returns the failure of a service that has been rolled back without its stack.
pub(crate) fn own_rollback(service: &Service, release: &Release) -> Option<Failure> {
    let update = service.update.as_ref()?;
    let name = &service.spec.name;
    if !update.state.is_rollback() || release.has(name, &service.spec.template) {
        return None;
    }
    let mut failure = failure_of(service, update);
    failure.reason = failure.reason.after(format_args!(
        "the update of {name} has failed, and it returns to its previous configuration: "
    ));
    Some(failure)
}

fn failure_of(service: &Service, update: &UpdateStatus) -> Failure {
    Failure {
        service: service.spec.name.clone(),
        cause: update.cause,
        reason: update.message.clone(),
        slots: Vec::new(),
        extent: Extent::All,
    }
}
