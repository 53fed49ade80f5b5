//! Conflicts of routes with each other and with published ports. Pure.

use crate::proxies::old_release;
use api::model::{DnsZone, Message, Protocol, ROUTES_MAX, Route, ServiceSpec};
use api::state::State;
use api::{advice, message};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the reason why the state would refuse a service, with its cure.
pub(super) fn with_others(state: &State, spec: &ServiceSpec) -> Option<Message> {
    let conflict = state.route_conflict(spec)?;
    let dashboard = state.route_settings().dashboard.as_ref();
    let mut holders = spec
        .routes
        .iter()
        .filter_map(|route| state.route_holder(&route.url()));
    let is_of_dashboard = |route: &Route| dashboard.is_some_and(|own| own.host == route.host);
    let cure = if holders.any(|holder| holder.spec.name != spec.name) {
        advice!("use another host name or path, or remove the route from that service first")
    } else if spec.routes.iter().any(is_of_dashboard) {
        advice!("use another host name, or move the dashboard with {command}" => any_dashboard())
    } else {
        advice!(
            "routes need the ports 80 and 443 on the nodes, so replace the published port by a route, or publish  another one"
        )
    };
    Some(message!("service {}: {conflict}", spec.name).and(cure))
}

/// Returns the problems that only show after all changes of a deploy. `specs` are the deployed services.
pub(super) fn of_result(before: &State, after: &State, specs: &[&ServiceSpec]) -> Vec<Message> {
    let mut problems = Vec::new();
    let has_routes = specs.iter().any(|spec| !spec.routes.is_empty());
    let ports_before = before.route_ports();
    let is_deployed = |name: &str| specs.iter().any(|spec| spec.name == name);
    problems.extend(host_port_conflict(after, |spec, port| {
        is_deployed(&spec.name) || !ports_before.contains(&port)
    }));
    if !has_routes {
        return problems;
    }
    let count = after.routes().count();
    if count > ROUTES_MAX {
        problems.push(message!(
            "the cluster would have {count} routes, and the limit is {ROUTES_MAX}";
            "remove some, or use a name such as *.example.com"
        ));
    }
    for (holder, kept) in before.kept_routes() {
        let is_taken = |it: &Route| (&it.host, &it.path) == (&kept.host, &kept.path);
        let mut others = specs.iter().filter(|it| it.stack != holder.spec.stack);
        if let Some(other) = others.find(|it| it.routes.iter().any(is_taken)) {
            problems.push(message!(
                "service {}: route {} belongs to service {} until a release of its stack has worked without it",
                other.name, kept.url(), holder.spec.name;
                "deploy that stack first"
            ));
        }
    }
    let hosts = after.https_hosts();
    for spec in specs {
        for route in &spec.routes {
            let problem = option_problem(after, spec, route);
            problems.extend(
                problem.map(|it| message!("service {}: route {}: {it}", spec.name, route.url())),
            );
        }
        for route in spec.routes.iter().filter(|route| route.https) {
            let host = route.host.as_str();
            if host.starts_with("*.")
                && !after.signs_itself(host)
                && after.records::<DnsZone>().next().is_none()
                && matches!(hosts.get(host), Some(None))
            {
                problems.push(message!(
                    "service {}: route {}: a CA can't check a wildcard over HTTP", spec.name, route.url();
                    "give the cluster its zone with {command}, add certificate: with a secret that has your own, or list each name"
                        => any_dns_add()
                ));
            }
        }
    }
    problems.extend(other_spelling(after));
    problems
}

fn option_problem(state: &State, spec: &ServiceSpec, route: &Route) -> Option<String> {
    if let Some(key) = route.option_of_0_3()
        && let Some(reason) = old_release(state)
    {
        return Some(format!("{key}: {reason}"));
    }
    let auth = route.forward_auth.as_ref()?;
    let name = &auth.service;
    match state.checker(spec, auth) {
        None => Some(format!(
            "forward_auth: there is no service {name}; name one of this stack, or another by its full name"
        )),
        Some(it) if state.route_network(&it.spec.template).is_none() => Some(format!(
            "forward_auth: service {name} is on no network; attach it to one"
        )),
        Some(_) => None,
    }
}

/// Finds a service that publishes a port of the routes on the nodes of its tasks. With constraints, those may be nodes that
/// serve no routes. `counts` selects the services and ports to check.
pub fn host_port_conflict(
    state: &State,
    counts: impl Fn(&ServiceSpec, u16) -> bool,
) -> Option<Message> {
    let needed: BTreeSet<u16> = state.route_ports();
    if needed.is_empty() || !state.route_settings().constraints.is_empty() {
        return None;
    }
    crate::lookup::services(state).find_map(|service| {
        let spec = &service.spec;
        let ports = spec.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
        let mut ports = ports.map(|port| port.published);
        let port = ports.find(|port| needed.contains(port) && counts(spec, *port))?;
        let mut routes = state.routes().map(|(route, _)| route);
        let route = routes.find(|route| route.node_ports().contains(&port))?;
        Some(message!(
            "route {} needs port {port}/tcp, which service {} publishes with mode: host", route.url(), spec.name;
            "publish another port,";
            "or keep routes off its nodes with {command}" => any_route_constraint()
        ))
    })
}

/// Finds two routes of a host whose paths begin with the same segments in another case. Some servers ignore case, so the
/// options of one route could be avoided through the other.
fn other_spelling(state: &State) -> Option<Message> {
    let mut seen = BTreeMap::new();
    for (route, service) in state.routes() {
        let name = service.map_or("", |service| service.spec.name.as_str());
        let path = route.path.as_str();
        let ends = path
            .match_indices('/')
            .map(|(at, _)| at)
            .chain([path.len()]);
        for prefix in ends.map(|end| &path[..end]) {
            let key = (route.host.as_str(), prefix.to_ascii_lowercase());
            let (spelled, other, holder) = *seen.entry(key).or_insert((prefix, route, name));
            if spelled != prefix {
                return Some(message!(
                    "route {} of service {name} has {prefix}, and route {} of service {holder} has {spelled}", route.url(), other.url();
                    "use one spelling"
                ));
            }
        }
    }
    None
}
