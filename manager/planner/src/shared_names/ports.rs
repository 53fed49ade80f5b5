//! Owners of the nodes' ports: the cluster, or a service. Pure.

use crate::lookup;
use api::message;
use api::model::{Message, Protocol, Service, ServiceSpec};
use api::state::State;
use scheduler::meets_constraints;
use std::collections::{BTreeMap, BTreeSet};

type Port = (Protocol, u16);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Owner<'a> {
    /// With the purpose of the port.
    Cluster(&'static str),
    Service(&'a str),
}

/// Returns the purpose of a port that the cluster needs itself, even if it isn't in use yet.
pub fn purpose(state: &State, (protocol, number): Port) -> Option<&'static str> {
    let path = state.cluster()?.spec.data_path();
    match protocol {
        Protocol::Udp if number == path.port => Some("its overlay networks"),
        Protocol::Udp if number == path.encrypted_port() => Some("encrypted traffic between nodes"),
        Protocol::Tcp if state.nodes().values().any(|node| node.port == number) => {
            Some("calls between nodes")
        }
        Protocol::Tcp | Protocol::Udp | Protocol::Sctp => None,
    }
}

/// Returns the specs whose ports a service keeps from other stacks: also the earlier one, until its update has worked.
pub fn holding_specs(service: &Service) -> impl Iterator<Item = &ServiceSpec> {
    let earlier = service
        .previous
        .as_deref()
        .filter(|_| service.proven.is_some());
    std::iter::once(&service.spec).chain(earlier)
}

/// Returns the ports of a service, each with true if it has `mode: host`.
fn published(spec: &ServiceSpec) -> impl Iterator<Item = (Port, bool)> {
    let of_tasks = spec
        .ports
        .iter()
        .map(|port| ((port.protocol, port.published), true));
    of_tasks.chain(
        spec.ingress_ports
            .iter()
            .map(|port| ((port.protocol, port.published), false)),
    )
}

fn conflicts<'a>(state: &'a State, service: &Service) -> BTreeSet<(Port, Owner<'a>)> {
    let own: BTreeMap<_, _> = published(&service.spec).collect();
    let of_cluster = |port: &Port| Some((*port, Owner::Cluster(purpose(state, *port)?)));
    let mut found: BTreeSet<_> = own.keys().filter_map(of_cluster).collect();
    for other in lookup::services(state).filter(|other| other.id != service.id) {
        // The scheduler gives such tasks different nodes. Between stacks, the first task would keep the other one from running.
        let may_share = || {
            other.spec.stack == service.spec.stack
                || !state
                    .nodes()
                    .values()
                    .any(|node| meets_constraints(node, service) && meets_constraints(node, other))
        };
        let specs = if other.spec.stack == service.spec.stack {
            1
        } else {
            usize::MAX
        };
        for (port, is_host) in holding_specs(other).take(specs).flat_map(published) {
            if own
                .get(&port)
                .is_some_and(|is_own_host| !(*is_own_host && is_host && may_share()))
            {
                found.insert((port, Owner::Service(&other.spec.name)));
            }
        }
    }
    found
}

/// Returns the first conflict of a service's ports that it didn't have before.
pub(super) fn problem(before: &State, after: &State, service: &Service) -> Option<Message> {
    published(&service.spec).next()?;
    let name = &service.spec.name;
    let old = before
        .service_by_name(name)
        .filter(|old| before.removed_stack(old).is_none());
    let known = old.map(|old| conflicts(before, old)).unwrap_or_default();
    let (port, owner) = conflicts(after, service)
        .into_iter()
        .find(|conflict| !known.contains(conflict))?;
    Some(match owner {
        Owner::Cluster(purpose) => message!(
            "service {name}: the cluster needs port {}/{} for {purpose}", port.1, port.0.as_str();
            "publish another port"
        ),
        Owner::Service(other) => taken(name, port, other),
    })
}

/// Returns the refusal of a port that another service has.
pub fn taken(name: &str, (protocol, number): Port, other: &str) -> Message {
    message!(
        "service {name}: port {number}/{} is published by service {other}", protocol.as_str();
        "publish another port, use mode: host for both with constraints that keep them on different nodes, or remove that service"
    )
}
