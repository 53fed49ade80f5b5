//! Removes the services that a release has left running, once those that take their place work.

use super::progress::watched;
use crate::orchestrate::removal;
use api::findings::has_no_node;
use api::model::{ReleaseResult, Service, ServiceSpec, ServiceStage, Timestamp};
use api::state::{Op, State};

/// Returns the removals that are due, and the time at which further ones may be. A service that a user has mended by hand counts
/// with its new configuration.
pub(crate) fn removals(state: &State, now: Timestamp) -> (Vec<[Op; 2]>, Option<Timestamp>) {
    let (mut removals, mut times) = (Vec::new(), Vec::new());
    for release in super::current(state).filter(|it| it.is_applied() && !it.is_final) {
        let listed = release.leaving.iter();
        let leaving = Vec::from_iter(listed.filter_map(|it| state.services().get(&it.service)));
        if leaving.is_empty() {
            continue;
        }
        // A service that hasn't changed since they were part of the stack takes the place of none, and may have failed before.
        let earlier = (state.applied_releases(&release.stack)).find(|it| {
            leaving
                .iter()
                .all(|gone| it.service(&gone.spec.name).is_some())
        });
        let is_changed =
            |spec: &&ServiceSpec| earlier.is_none_or(|it| !it.has(&spec.name, &spec.template));
        let mut have_worked = true;
        for spec in release.services.iter().filter(is_changed) {
            let Some(service) = state.service_by_name(&spec.name) else {
                continue;
            };
            if release.watch.broken_before.contains(&spec.name) {
                continue;
            }
            let (progress, at) = watched(state, service, service.spec.update.monitor_ms, now);
            times.extend(at);
            let is_undone = !service.spec.template.follows(&spec.template)
                && service.update.iter().any(|it| it.state.is_rollback());
            // A stop has ended the release before this service could work.
            have_worked &= !service.is_stopped() || release.result == ReleaseResult::Deploying;
            have_worked &= progress.stage == ServiceStage::Works
                && !is_undone
                && !release.untried.contains(&spec.name);
        }
        // A successor may wait for the resources that they have reserved.
        let mut staying = release
            .services
            .iter()
            .filter_map(|it| state.service_by_name(&it.name));
        let lacks_room = staying
            .any(|it| reserves(it) && state.tasks_of_service(it.id).any(|task| has_no_node(task)));
        let due = leaving
            .into_iter()
            .filter(|it| have_worked || (lacks_room && reserves(it)));
        removals.extend(due.map(|it| removal(it)));
    }
    (removals, times.into_iter().filter(|at| *at > now).min())
}

fn reserves(service: &Service) -> bool {
    let resources = &service.spec.template.container.resources;
    resources.memory_bytes_reserved.is_some() || resources.nano_cpus_reserved.is_some()
}
