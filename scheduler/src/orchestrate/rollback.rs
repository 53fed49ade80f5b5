//! Return of a service to the configuration before its last update.

use crate::{access_rules, allocate};
use api::model::{Service, ServiceSpec, UpdateStatus};
use api::state::{Op, State};

/// Like [`rollback`], but routes and ports keep their current guards and certificates.
pub(super) fn automatic_rollback(
    state: &State,
    service: &Service,
    update: UpdateStatus,
) -> Result<Op, String> {
    let mut guarded = service.clone();
    if let Some(previous) = guarded.previous.as_deref_mut() {
        access_rules::keep(std::slice::from_mut(previous), &[&service.spec]);
    }
    rollback(state, &guarded, update)
}

/// Returns the configuration that a rollback gives a service. One that has returned with its stack keeps its present one, because
/// scripts roll back after each failed deploy.
fn rollback_spec<'a>(state: &State, service: &'a Service) -> Option<&'a ServiceSpec> {
    let previous = service.previous.as_deref()?;
    let undone = state.unproven(service).filter(|release| {
        let rollback = release.returned();
        rollback.is_some_and(|rollback| !rollback.leaves_out(&previous.name))
    });
    let is_of_failure = undone.is_some_and(|release| {
        release.watch.changed.contains(&previous.name)
            && release.has(&previous.name, &previous.template)
    });
    Some(if is_of_failure {
        &service.spec
    } else {
        previous
    })
}

/// Returns the change that gives a service its previous configuration. `update` is the state of the rollback.
///
/// # Errors
/// If the service has no previous configuration, or that refers to something that is gone.
pub fn rollback(state: &State, service: &Service, update: UpdateStatus) -> Result<Op, String> {
    let name = &service.spec.name;
    let Some(previous) = rollback_spec(state, service) else {
        return Err(format!("service {name} has no previous configuration"));
    };
    let template = &previous.template;
    let mut networks = template.networks.iter().map(|on| on.network);
    if networks.any(|id| !state.networks().contains_key(&id)) {
        return Err(format!(
            "a network of the previous configuration of service {name} was removed"
        ));
    }
    let mut payloads = template.payloads.iter();
    if let Some(gone) = payloads.find(|file| !state.payloads().contains_key(&file.payload)) {
        return Err(format!(
            "the previous configuration of service {name} uses a version of {} that was removed",
            gone.file.source
        ));
    }
    for port in &previous.ingress_ports {
        let holder = state.ingress_port_holder(port.protocol, port.published);
        let other = holder.filter(|holder| *holder != service.id);
        if let Some(other) = other.and_then(|id| state.services().get(&id)) {
            return Err(format!(
                "port {}/{} of the previous configuration is now published by service {}",
                port.published,
                port.protocol.as_str(),
                other.spec.name
            ));
        }
    }
    let mut secrets = previous.routes.iter().flat_map(|route| route.secrets());
    if let Some(gone) = secrets.find(|secret| state.route_secret(secret).is_none()) {
        return Err(format!(
            "a previous route of service {name} uses a version of {} that was removed",
            gone.key()
        ));
    }
    if let Some(conflict) = state.route_conflict(previous) {
        return Err(format!(
            "the previous configuration of service {name} conflicts: {conflict}"
        ));
    }
    let vips =
        allocate::vips(state, previous, &service.vips).map_err(|refusal| refusal.to_string())?;
    let mut spec = Box::new(previous.clone());
    if crate::volumes::failing_over(state, &[previous], |_| false).contains(name) {
        spec.prepare_failover();
    }
    Ok(Op::UpdateService {
        id: service.id,
        spec,
        vips,
        at_revision: service.meta.revision,
        update: Some(update),
    })
}
