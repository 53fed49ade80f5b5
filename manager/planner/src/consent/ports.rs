//! Finds the ports that are dangerous from their first deploy: those of databases, and those that bypass the limits of a route.

use super::{Changed, Consent, Effect, Found};
use crate::lookup;
use api::model::{EffectKind, IngressPort, Protocol, Route, ServiceSpec};
use api::state::State;
use api::warning;
use scheduler::access_rules::Sites;
use std::borrow::Cow;

const DATABASES: [(u16, &str); 11] = [
    (1433, "SQL Server"),
    (2379, "etcd"),
    (3306, "MySQL"),
    (5432, "PostgreSQL"),
    (5984, "CouchDB"),
    (6379, "Redis"),
    (8123, "ClickHouse"),
    (9042, "Cassandra"),
    (9200, "Elasticsearch"),
    (11211, "Memcached"),
    (27017, "MongoDB"),
];
const ALTERNATIVE: &str =
    "To avoid that, remove the port, publish it on 127.0.0.1, or give it `x-allow: [ADDRESS]`.";

/// The routes of the cluster before and after a change, from which paths inherit their limits.
struct SiteChange<'a> {
    old: Sites<'a>,
    new: Sites<'a>,
}

pub(super) fn judge(
    state: &State,
    changed: &[Changed<'_>],
    consent: Consent<'_>,
    found: &mut Found,
) {
    if changed
        .iter()
        .all(|service| open_ports(service.new).next().is_none())
    {
        return;
    }
    let is_changed = |name: &str| changed.iter().any(|service| service.new.name == name);
    let staying = state
        .routes()
        .filter(|(_, owner)| owner.is_none_or(|owner| !is_changed(&owner.spec.name)));
    let wanted = changed.iter().flat_map(|service| &service.new.routes);
    let sites = SiteChange {
        old: state.routes().map(|(route, _)| route).collect(),
        new: staying.map(|(route, _)| route).chain(wanted).collect(),
    };
    for service in changed {
        judge_service(state, &sites, *service, consent, found);
    }
}

fn judge_service(
    state: &State,
    sites: &SiteChange<'_>,
    service: Changed<'_>,
    consent: Consent<'_>,
    found: &mut Found,
) {
    let spec = service.new;
    for port in open_ports(spec) {
        let object = format!("{}/tcp", port.published);
        let id = EffectKind::Open.id(&object);
        if found.effects.iter().any(|effect| effect.id == id) {
            continue;
        }
        let Some(text) =
            bypass(state, sites, spec, port).or_else(|| database(state, spec, port, found))
        else {
            continue;
        };
        let is_added = service
            .old
            .is_some_and(|old| open_ports(old).all(|earlier| earlier != port));
        found.effects.push(Effect {
            is_stated: consent.names_each_setting() && is_added,
            ..Effect::new(EffectKind::Open, &object, spec.stack.as_deref(), text)
                .with_alternative(ALTERNATIVE)
        });
    }
}

/// Returns the TCP ports that admit every client.
fn open_ports(spec: &ServiceSpec) -> impl Iterator<Item = IngressPort> {
    spec.published()
        .filter(|(port, allow)| {
            port.protocol == Protocol::Tcp && allow.is_none() && port.addr.is_none()
        })
        .map(|(port, _)| port)
}

/// Returns the services that have this port open already. A renamed service finds its predecessor here.
fn present_holders(state: &State, port: IngressPort) -> impl Iterator<Item = &ServiceSpec> {
    lookup::services(state)
        .map(|service| &service.spec)
        .filter(move |spec| open_ports(spec).any(|open| open == port))
}

/// Returns a route with limits that leads to the same program as a port.
fn limited_route<'a>(
    sites: &Sites<'_>,
    spec: &'a ServiceSpec,
    port: IngressPort,
) -> Option<Cow<'a, Route>> {
    spec.routes
        .iter()
        .filter(|route| route.port == port.target)
        .map(|route| sites.in_force(route))
        .find(|route| limit_of(route).is_some())
}

fn limit_of(route: &Route) -> Option<&'static str> {
    if route.basic_auth.is_some() {
        Some("password")
    } else if route.forward_auth.is_some() {
        Some("login")
    } else if route.allow.is_empty() {
        None
    } else {
        Some("list of allowed clients")
    }
}

/// Describes a port that begins to bypass the limits of a route.
fn bypass(
    state: &State,
    sites: &SiteChange<'_>,
    spec: &ServiceSpec,
    port: IngressPort,
) -> Option<String> {
    let route = limited_route(&sites.new, spec, port)?;
    if present_holders(state, port).any(|holder| limited_route(&sites.old, holder, port).is_some())
    {
        return None;
    }
    Some(format!(
        "port {}/tcp of service {} lets everyone bypass the {} of {}",
        port.published,
        spec.name,
        limit_of(&route)?,
        route.url()
    ))
}

/// Describes a database's port that opens to the internet. In a private network it is only a warning, because that is how
/// people reach their databases under Docker.
fn database(
    state: &State,
    spec: &ServiceSpec,
    port: IngressPort,
    found: &mut Found,
) -> Option<String> {
    let (_, program) = DATABASES
        .iter()
        .find(|(number, _)| *number == port.target)?;
    if present_holders(state, port).next().is_some() {
        return None;
    }
    let opens = format!(
        "service {} opens port {} ({program}) to everyone who reaches",
        spec.name, port.published
    );
    let mut nodes = state.nodes().values();
    let Some(address) = nodes.find_map(|node| node.public_addresses().into_iter().next()) else {
        found.remarks.push(warning!(
            "{opens} a node, even with ufw. Services reach each other without it. To admit only some clients, give the port \
             `x-allow: [ADDRESS]` in a Compose file"
        ));
        return None;
    };
    Some(format!(
        "{opens} the public address {address}, even with ufw"
    ))
}
