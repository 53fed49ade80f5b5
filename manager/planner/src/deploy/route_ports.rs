//! Finds the ports that a change makes the proxies open.

use crate::lookup;
use api::model::{LEVEL_0_2, NetworkMode, Protocol, Route, ServiceSpec};
use api::state::State;
use std::collections::BTreeSet;

/// Returns the ports that these services' routes need and that no route has yet. Leaves out the ports of services: the
/// change frees those, or its plan names their holder.
pub fn unchecked(state: &State, specs: &[&ServiceSpec], stack: Option<&str>) -> Vec<u16> {
    let routes = specs.iter().flat_map(|spec| &spec.routes);
    let mut ports: BTreeSet<u16> = routes.flat_map(Route::node_ports).copied().collect();
    let routed = state.route_ports();
    ports.retain(|port| {
        !routed.contains(port) && state.ingress_port_holder(Protocol::Tcp, *port).is_none()
    });
    if ports.is_empty() || state.level() < LEVEL_0_2 {
        return Vec::new();
    }
    let has_constraints = !state.route_settings().constraints.is_empty();
    let publishes = |spec: &ServiceSpec, port: u16| {
        let mut own = spec.ports.iter();
        own.any(|own| (own.protocol, own.published) == (Protocol::Tcp, port))
    };
    // A program in the node's network may have any port.
    let may_hold = |spec: &ServiceSpec, port: u16| {
        publishes(spec, port) || spec.template.network_mode == NetworkMode::Host
    };
    for old in lookup::services(state).map(|service| &service.spec) {
        let new = specs.iter().find(|spec| spec.name == old.name);
        let is_replaced = new.is_some() || (stack.is_some() && old.stack.as_deref() == stack);
        ports.retain(|&port| {
            let is_kept = new.is_some_and(|new| may_hold(new, port));
            let is_freed = is_replaced && may_hold(old, port) && !is_kept;
            !is_freed && (has_constraints || !publishes(old, port))
        });
    }
    ports.into_iter().collect()
}
