//! Asks the nodes whether the ports of routes are free.

use super::Control;
use crate::leader::proxies;
use api::message;
use api::model::{Message, Node, ServiceSpec};
use planner::deploy::route_ports::unchecked;
use planner::lookup;
use planner::refusal::Refusal;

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
