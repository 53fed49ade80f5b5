//! Keeps the services of the profiles that a deploy doesn't activate, as Compose does. Pure.
//!
//! They stay part of the stack and of its next release, with their present configurations. So their networks, secrets and configs
//! remain in use, and a rollback restores them like any other service.

use super::Plan;
use crate::refusal::Refusal;
use crate::shared_names::writers::written;
use api::message;
use api::model::{Mount, Protocol, Route, ServiceSpec, StackService, StackSpec, data_title};
use api::state::State;

/// Returns the present configurations of the services whose profiles are not active.
pub(super) fn kept<'a>(state: &'a State, file: &StackSpec) -> Vec<&'a ServiceSpec> {
    state
        .services_of_stack(&file.name)
        .filter(|service| file.is_inactive(&service.spec.name) && state.stays(service))
        .map(|service| &service.spec)
        .collect()
}

impl Plan {
    /// Adds the kept services to a stack, with their volumes and policies.
    ///
    /// # Errors
    /// If a deployed service would take over a port, a route or the data of a kept one.
    pub(super) fn keep_profiles(&mut self, stack: &mut StackSpec) -> Result<(), Refusal> {
        let state = &self.state;
        let kept = kept(state, stack);
        let running = state.applied_releases(&stack.name).next();
        for &spec in &kept {
            let name = &spec.name;
            for deployed in stack.deployed_specs() {
                refuse_takeover(state, deployed, spec)?;
            }
            keep_volumes(state, stack, spec);
            let service = StackService {
                spec: spec.clone(),
                ..StackService::default()
            };
            stack.services.insert(name.clone(), service);
            // Otherwise an automatic update would ask a registry for its image.
            if running.is_some_and(|release| release.watch.built.contains(name)) {
                self.watch.built.insert(name.clone());
            }
        }
        if !kept.is_empty() {
            self.reply.add_remark(message!(
                "services of inactive profiles stay as they are: {}",
                api::text::few(kept.iter().map(|spec| spec.name.as_str()));
                "to remove them, add --prune"
            ));
        }
        Ok(())
    }
}

/// Refuses a service that is meant to replace a kept one, as when the profile `gpu` follows the profile `cpu`.
fn refuse_takeover(state: &State, new: &ServiceSpec, kept: &ServiceSpec) -> Result<(), Refusal> {
    let Some(object) = shared_object(state, new, kept) else {
        return Ok(());
    };
    Err(Refusal::first(message!(
        "service {} needs {object}, which service {} of an inactive profile still uses", new.name, kept.name;
        "add --prune to remove the services of inactive profiles, or activate that profile too"
    )))
}

/// Returns the first route, port or data of `kept` that `new` would take.
fn shared_object(state: &State, new: &ServiceSpec, kept: &ServiceSpec) -> Option<String> {
    let mut urls = new.routes.iter().map(Route::url);
    if let Some(url) = urls.find(|url| kept.routes.iter().any(|route| route.url() == *url)) {
        return Some(format!("the route {url}"));
    }
    if let Some(port) = needed_port(new, kept).or_else(|| needed_port(kept, new)) {
        return Some(format!("port {port}"));
    }
    if new.job || kept.job {
        return None;
    }
    // Two servers of one kind would damage their data. They mount it at the same path, unlike a helper such as a backup.
    let before = state.service_by_name(&new.name);
    let is_new = |data: &&str| before.is_none_or(|old| written(&old.spec).all(|own| own != *data));
    written(new)
        .filter(is_new)
        .find(|data| target_of(kept, data).is_some_and(|path| target_of(new, data) == Some(path)))
        .map(data_title)
}

/// Returns a port that `publisher` has on all nodes, and that `other` publishes too or needs for a route.
fn needed_port(publisher: &ServiceSpec, other: &ServiceSpec) -> Option<u16> {
    let mut ports = publisher.ingress_ports.iter();
    let port = ports.find(|port| {
        let is_published = other
            .ingress_ports
            .iter()
            .any(|own| own.protocol == port.protocol && own.published == port.published);
        let mut routed = other.routes.iter().flat_map(Route::node_ports);
        let is_routed = port.protocol == Protocol::Tcp && routed.any(|own| *own == port.published);
        port.published != 0 && (is_published || is_routed)
    })?;
    Some(port.published)
}

/// Returns the path at which a service writes to a volume or a folder.
fn target_of<'a>(spec: &'a ServiceSpec, data: &str) -> Option<&'a str> {
    let mut mounts = spec.template.container.mounts.iter();
    let mount = mounts.find(|mount| !mount.read_only && mount.policy_name() == Some(data))?;
    Some(&mount.target)
}

/// Keeps the volumes of a kept service in the stack, and the protection of the data that no deployed service writes. `x-backup-all`
/// has not seen that data.
fn keep_volumes(state: &State, stack: &mut StackSpec, kept: &ServiceSpec) {
    let Some(present) = state.stacks().get(stack.name.as_str()) else {
        return;
    };
    let mounts = kept.template.container.mounts.iter();
    for name in mounts.filter_map(Mount::policy_name) {
        let mut deployed = stack.deployed_specs();
        if deployed.any(|spec| target_of(spec, name).is_some()) {
            continue;
        }
        drop(deployed);
        if present.volumes.iter().any(|volume| volume == name) {
            stack.volumes.entry(name.to_owned()).or_default();
        }
        let Some(old) = present.policies.get(name) else {
            continue;
        };
        let policy = stack.policies.entry(name.to_owned());
        let policy = policy.or_insert_with(|| old.clone());
        if policy.backup.is_none() && !policy.skips_backup {
            policy.backup.clone_from(&old.backup);
            policy.skips_backup = old.skips_backup;
        }
    }
}

#[cfg(test)]
mod tests;
