//! Removes the services that a release has left running, once those that take their place work.

use super::{Verdicts, is_rolled_back, progress};
use crate::judge::Verdict;
use crate::orchestrate::removal;
use api::findings::has_no_node;
use api::model::{
    FailureCause, Release, ReleaseResult, Service, ServiceSpec, ServiceStage, Timestamp,
};
use api::state::{Op, State};

/// Returns the removals that are due, and the time at which further ones may be.
pub(crate) fn removals(
    state: &State,
    verdicts: &Verdicts<'_>,
    now: Timestamp,
) -> (Vec<[Op; 2]>, Option<Timestamp>) {
    let mut removals = Vec::new();
    let mut times = Vec::new();
    for release in super::current(state).filter(|release| release.is_applied() && !release.is_final)
    {
        let leaving: Vec<&Service> = release
            .leaving
            .iter()
            .filter_map(|leaving| state.services().get(&leaving.service))
            .map(AsRef::as_ref)
            .collect();
        if leaving.is_empty() {
            continue;
        }
        let verdict = verdicts.of(release).map(|judged| &judged.verdict);
        let are_replaced = verdict == Some(&Verdict::Passed)
            || (release.result != ReleaseResult::Deploying
                && have_successors(state, release, &leaving, now, &mut times));
        // A successor may wait for the resources that they have reserved.
        let lacks_resources = lacks_resources(state, release);
        for service in leaving {
            if are_replaced || (lacks_resources && reserves(service)) {
                removals.push(removal(service));
            }
        }
    }
    (removals, times.into_iter().filter(|at| *at > now).min())
}

/// Returns true if the changed services of a release work, although the release has failed or was replaced. A service that a user
/// has mended by hand counts with its new configuration. Adds the times at which the result may change to `times`.
fn have_successors(
    state: &State,
    release: &Release,
    leaving: &[&Service],
    now: Timestamp,
    times: &mut Vec<Timestamp>,
) -> bool {
    // A service that hasn't changed since they were part of the stack takes the place of none, and may have failed before.
    let earlier = state.applied_releases(&release.stack).find(|earlier| {
        leaving
            .iter()
            .all(|gone| earlier.service(&gone.spec.name).is_some())
    });
    let mut have_worked = true;
    for spec in &release.services {
        let is_changed = earlier.is_none_or(|earlier| !earlier.has(&spec.name, &spec.template));
        if is_changed
            && !release.watch.broken_before.contains(&spec.name)
            && let Some(service) = state.service_by_name(&spec.name)
        {
            let watched_until = end_of_monitor(state, service).or_long_ago(now);
            times.push(watched_until);
            have_worked &= watched_until <= now && works(state, release, spec, service, now);
        }
    }
    have_worked
}

/// Returns the time at which all ready tasks of a service have been watched for `monitor`.
fn end_of_monitor(state: &State, service: &Service) -> Timestamp {
    let ready_at = state
        .tasks_of_service(service.id)
        .filter(|task| task.is_ready())
        .map(|task| task.meta.updated_at)
        .max();
    ready_at.map_or(Timestamp::default(), |at| {
        at.plus_ms(service.spec.update.monitor_ms)
    })
}

fn works(
    state: &State,
    release: &Release,
    released: &ServiceSpec,
    service: &Service,
    now: Timestamp,
) -> bool {
    let is_as_released = service.spec.template.follows(&released.template);
    let has_closed_route = release.cause == FailureCause::Route
        && release.culprit == released.name
        && is_as_released
        && service.spec.routes == released.routes;
    let is_undone = !is_as_released && is_rolled_back(service);
    // A stop has ended the release before this service could work.
    !service.is_stopped()
        && !is_undone
        && !has_closed_route
        && progress(state, service, now).stage == ServiceStage::Works
}

fn lacks_resources(state: &State, release: &Release) -> bool {
    release
        .services
        .iter()
        .filter_map(|spec| state.service_by_name(&spec.name))
        .filter(|service| reserves(service))
        .flat_map(|service| state.tasks_of_service(service.id))
        .any(|task| has_no_node(task))
}

fn reserves(service: &Service) -> bool {
    let resources = &service.spec.template.container.resources;
    resources.memory_bytes_reserved.is_some() || resources.nano_cpus_reserved.is_some()
}
