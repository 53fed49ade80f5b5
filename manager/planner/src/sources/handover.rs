//! Repeats a refused commit once another stack gives up a route or a port that the commit needs. Pure.
//!
//! One commit can move these between two stacks, whose runs end in any order.

use crate::lookup;
use crate::shared_names::ports::holding_specs;
use api::model::{ServiceSpec, StackSource, StackSpec};
use api::state::State;
use std::collections::BTreeSet;

/// Maximum number of names that a run stores.
const AWAITED_MAX: usize = 64;

fn ports(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    spec.published()
        .map(|(port, _)| format!("{}/{}", port.published, port.protocol.as_str()))
}

/// Returns the routes of the other stacks on the selected hosts, and all their ports.
fn held(state: &State, stack: &str, is_selected: impl Fn(&str) -> bool) -> [BTreeSet<String>; 2] {
    let is_other = |spec: &&ServiceSpec| spec.stack.as_deref() != Some(stack);
    let routes = state.routes_in_force().filter(|(route, service)| {
        is_selected(&route.host) && service.is_none_or(|service| is_other(&&service.spec))
    });
    let others = lookup::services(state)
        .flat_map(|service| holding_specs(service))
        .filter(is_other);
    [
        routes.map(|(route, _)| route.url()).collect(),
        others.flat_map(ports).collect(),
    ]
}

/// Returns the routes and ports of other stacks that may be in the way of a commit.
pub fn awaited(state: &State, stack: &StackSpec) -> Vec<String> {
    let specs = || stack.services.values().map(|service| &service.spec);
    let is_wanted = |host: &str| {
        specs().flat_map(|spec| &spec.routes).any(|route| {
            route.host == host
                || route
                    .host
                    .split_once('.')
                    .is_some_and(|(_, domain)| host.strip_prefix("*.") == Some(domain))
        })
    };
    let [routes, taken] = held(state, &stack.name, is_wanted);
    let ports = specs().flat_map(ports).filter(|port| taken.contains(port));
    routes.into_iter().chain(ports).take(AWAITED_MAX).collect()
}

/// Returns true if the last run was refused, and something that it awaits is free. A later rollback or deploy ends the wait.
pub fn is_due(state: &State, stack: &str, source: &StackSource) -> bool {
    let last = source
        .runs
        .first()
        .filter(|run| !run.awaited.is_empty() && run.release == 0);
    last.is_some_and(|run| {
        let [routes, ports] = held(state, stack, |_| true);
        super::results::failed(state, stack, source)
            .is_some_and(|failed| failed.number == run.number)
            && run
                .awaited
                .iter()
                .any(|name| !routes.contains(name) && !ports.contains(name))
    })
}
