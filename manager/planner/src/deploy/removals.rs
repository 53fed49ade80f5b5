//! Removes the services that a release lacks: at once, or after the release has worked. Pure.

use super::Plan;
use api::model::{
    LEVEL_0_4, Leaving, MountSource, NetworkMode, Protocol, Route, Service, ServiceSpec,
    StackService, StackSpec,
};
use api::state::{Op, State};
use scheduler::volumes::SlotRef;
use std::collections::BTreeSet;
use std::path::Path;

impl Plan {
    /// Removes the stack's services that `stack` lacks. If they `may_wait`, those that work run on until the release does.
    pub(super) fn removals(&mut self, stack: &StackSpec, may_wait: bool) {
        let may_wait =
            may_wait && self.state.level() >= LEVEL_0_4 && !api::is_sabotaged!(RemovedAtOnce);
        let mut gone = Vec::from_iter(self.state.services_of_stack(&stack.name).cloned());
        gone.retain(|service| !stack.services.contains_key(&service.spec.name));
        for service in gone {
            let (name, earlier) = (&service.spec.name, self.state.leaving(&service).cloned());
            let waits = may_wait && can_wait(&self.state, &service, stack);
            if !(waits && earlier.is_some()) {
                self.reply.removed.push(format!("service {name}"));
            }
            match waits {
                true => self.leaving.push(earlier.unwrap_or(Leaving {
                    service: service.id,
                    routes: service.spec.routes.clone(),
                })),
                false => drop(self.push(Op::RemoveService(service.id))),
            }
        }
    }
}

/// Returns true if a service works, and can run beside all `wanted` ones.
fn can_wait(state: &State, service: &Service, wanted: &StackSpec) -> bool {
    let (spec, template) = (&service.spec, &service.spec.template);
    let container = &template.container;
    // Its successor may need the same ports or devices, or must not run beside it.
    let is_alone =
        spec.job || template.disconnect.exclusive || template.network_mode == NetworkMode::Host;
    let has_devices = !container.devices.is_empty()
        || !container.device_requests.is_empty()
        || !container.resources.generic.is_empty();
    !is_alone
        && !has_devices
        && state
            .tasks_of_service(service.id)
            .any(|task| state.is_ready(task))
        && !wanted
            .services
            .values()
            .any(|other| takes_over(state, service, other))
}

/// Returns true if a wanted service needs a port, an address, a name or data of a removed one.
fn takes_over(state: &State, old: &Service, new: &StackService) -> bool {
    let ports = |spec: &ServiceSpec| {
        let own = spec.ports.iter().map(|it| (it.protocol, it.published));
        BTreeSet::from_iter(
            own.chain(
                spec.ingress_ports
                    .iter()
                    .map(|it| (it.protocol, it.published)),
            ),
        )
    };
    let routed = new
        .spec
        .routes
        .iter()
        .flat_map(Route::node_ports)
        .map(|port| (Protocol::Tcp, *port));
    let old_ports = ports(&old.spec);
    let has_port = ports(&new.spec)
        .into_iter()
        .chain(routed)
        .any(|port| old_ports.contains(&port));

    // A file names networks, and a release has their ids.
    let mut addresses = new
        .addresses
        .values()
        .chain(new.spec.addresses.iter().map(|it| &it.addr));
    let attached = new.spec.template.networks.iter().flat_map(|on| &on.aliases);
    let names = BTreeSet::from_iter(new.networks.values().flatten().chain(attached));
    let mut old_names = old.spec.template.networks.iter().flat_map(|on| &on.aliases);

    let data = |spec: &ServiceSpec| {
        // The names as written cover shares, and names that depend on the node.
        let mounts = spec
            .template
            .container
            .mounts
            .iter()
            .filter(|it| it.is_writable_data());
        let written = mounts.filter_map(|it| match &it.source {
            MountSource::Volume(name) | MountSource::Bind(name) => Some(name.clone()),
            _ => None,
        });
        BTreeSet::from_iter(
            SlotRef::of_spec(old.id, spec, 1)
                .data()
                .map(|it| it.name)
                .chain(written),
        )
    };
    let shared = state
        .service_by_name(&new.spec.name)
        .map(|it| data(&it.spec))
        .unwrap_or_default();
    has_port
        || addresses.any(|addr| old.vips.values().any(|own| own == addr))
        || old_names.any(|name| names.contains(name))
        || data(&new.spec)
            .difference(&shared)
            .map(Path::new)
            .any(|name| {
                data(&old.spec)
                    .iter()
                    .any(|own| name.starts_with(own) || Path::new(own).starts_with(name))
            })
}
