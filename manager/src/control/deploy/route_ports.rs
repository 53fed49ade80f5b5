//! Asks the nodes whether the ports are free that a change newly needs for routes.

use crate::control::{Control, lookup};
use crate::leader::proxies;
use crate::refusal::Refusal;
use api::message;
use api::model::{LEVEL_0_2, Message, NetworkMode, Node, Protocol, Route, ServiceSpec};
use api::state::State;
use std::collections::BTreeSet;

/// Refuses services whose routes need a port that a program or container of a node uses. `stack` is the stack that these
/// services replace as a whole.
pub(in crate::control) async fn check_route_ports(
    control: &Control,
    specs: &[&ServiceSpec],
    stack: Option<&str>,
) -> Result<(), Refusal> {
    if specs.iter().all(|spec| spec.routes.is_empty()) {
        return Ok(());
    }
    let ports = control
        .local
        .handle
        .read(|state| unchecked(state, specs, stack));
    check_ports_free(control, &ports, |_| true).await
}

/// Refuses ports that something uses on one of the chosen nodes. A node that doesn't answer reports its conflict later.
pub(in crate::control) async fn check_ports_free(
    control: &Control,
    ports: &[u16],
    is_chosen: impl Fn(&Node) -> bool,
) -> Result<(), Refusal> {
    if ports.is_empty() {
        return Ok(());
    }
    let mut problems = Vec::new();
    for (node, reply) in proxies::inspect(control, ports).await {
        let taken = reply.map(|state| state.taken_ports).unwrap_or_default();
        for port in taken.iter().filter(|_| is_chosen(&node)) {
            problems.push(message!(
                "routes need port {}/tcp, which {} uses on node {}", port.port, port.holder, lookup::name(&node);
                "free the port,";
                "or keep routes off that node with {command}" => any_route_constraint()
            ));
        }
    }
    match problems.is_empty() {
        true => Ok(()),
        false => Err(Refusal::first(Message::list(problems))),
    }
}

/// Returns the ports that these services' routes need and that no route has yet. Leaves out the ports of services: the
/// change frees those, or its plan names their holder.
pub(in crate::control) fn unchecked(
    state: &State,
    specs: &[&ServiceSpec],
    stack: Option<&str>,
) -> Vec<u16> {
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
