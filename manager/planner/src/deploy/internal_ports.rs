//! Closes the ports of services that have only internal networks. Pure.
//!
//! Docker publishes no port of such a container, so a file may have kept the port of its database for years without harm. A port with
//! an address or with `x-allow` names its clients, and stays published.

use api::message;
use api::model::{Message, Protocol, StackService, StackSpec};
use api::state::State;

/// Removes the ports that Docker would keep closed, and returns a remark for each service that had some.
pub(super) fn close(state: &State, stack: &mut StackSpec) -> Vec<Message> {
    let mut remarks = Vec::new();
    for (name, service) in &mut stack.services {
        let is_internal = |network: &String| {
            let existing = state.network_by_name(network).map(|found| &found.spec);
            let spec = stack.networks.get(network).or(existing);
            spec.is_some_and(|spec| spec.internal)
        };
        if service.networks.is_empty() || !service.networks.keys().all(is_internal) {
            continue;
        }
        let closed = remove_open_ports(service);
        if !closed.is_empty() {
            remarks.push(message!(
                "service {name} doesn't publish port {}, because all its networks are internal",
                api::text::few(closed.iter().map(String::as_str));
                "to publish it, give the port an address or x-allow"
            ));
        }
    }
    remarks
}

/// Removes the ports that admit everyone, and returns their targets.
fn remove_open_ports(service: &mut StackService) -> Vec<String> {
    let spec = &mut service.spec;
    let mut closed = Vec::new();
    let mut stays = |protocol: Protocol, target: u16| {
        let mut limits = spec.port_access.iter();
        let is_limited = limits.any(|limit| limit.protocol == protocol && limit.target == target);
        if !is_limited {
            closed.push(format!("{target}/{}", protocol.as_str()));
        }
        is_limited
    };
    spec.ports.retain(|port| stays(port.protocol, port.target));
    spec.ingress_ports
        .retain(|port| port.addr.is_some() || stays(port.protocol, port.target));
    closed.dedup();
    closed
}

#[cfg(test)]
mod tests {
    use crate::testing::{self, apply, deploy, two_nodes, web_stack};
    use api::state::Op;

    #[test]
    fn a_port_on_internal_networks_is_closed_unless_it_names_its_clients() {
        let networks = "networks: {back: {internal: true}, shared: {external: true}}";
        for (joined, port, is_published) in [
            ("back", "'15432:5432'", false),
            ("back", "'0.0.0.0:15432:5432'", false),
            ("back", "5432", false),
            ("back", "{target: 1, published: 2, mode: host}", false),
            ("back, shared", "'15432:5432'", false),
            ("back, default", "'15432:5432'", true),
            ("back", "'127.0.0.1:15432:5432'", true),
            ("back", "{target: 1, published: 2, x-allow: 10.1.1.1}", true),
        ] {
            let mut state = two_nodes();
            let mut shared = testing::network(1, "shared", None);
            shared.spec.internal = true;
            apply(&mut state, vec![Op::CreateNetwork(Box::new(shared))]);

            let keys = format!("networks: [{joined}], ports: [{port}]");
            deploy(&mut state, &web_stack("shop", &keys, networks), "");
            let spec = &state.service_by_name("shop_web").unwrap().spec;
            assert_eq!(spec.published().next().is_some(), is_published, "{keys}");
        }
    }
}
