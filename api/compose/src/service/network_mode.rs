//! `network_mode:`, and the networks that a service joins.

use super::{Scope, networks};
use crate::field::{Field, Report};
use crate::keys;
use crate::names;
use crate::networks::{BRIDGE, DEFAULT, Predefined};
use api::model::{NetworkMode, ServiceSpec};
use api::yaml::{Value, shorten};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// Networks of a service.
#[derive(Default)]
pub(super) struct Joined<'n> {
    /// Names of the service on each network, by the network's full name.
    pub names: BTreeMap<String, Vec<String>>,
    /// Fixed addresses of the service, by the network's full name.
    pub addresses: BTreeMap<String, Ipv4Addr>,
    /// Keys of the joined networks that need no declaration.
    pub implicit: Vec<&'static str>,
    /// Service whose interfaces this one shares, and the field that says so.
    pub shares: Option<(&'n str, Field<'n>)>,
}

/// Reads `network_mode:`, `networks:` and the keys that give the service more names. Sets the mode in `spec`.
pub(super) fn read<'n>(
    scope: &Scope<'_, 'n>,
    service: &Field<'n>,
    fields: &[Field<'n>],
    spec: &mut ServiceSpec,
    report: &mut Report<'_>,
) -> Joined<'n> {
    let find = |name| fields.iter().find(|key| key.key == name && !key.is_null());
    let mut joined = Joined::default();
    let memberships = find("networks").map(|key| networks::read(scope, key, report));
    let mut fallback = DEFAULT;
    if let Some(key) = find("network_mode") {
        (spec.template.network_mode, joined.shares) = mode(scope, service.key, key, report);
        if key.node.value.text() == Some("bridge") {
            fallback = BRIDGE;
        }
        if (fallback == BRIDGE || !spec.template.network_mode.is_default())
            && let Some(other) = find("networks").filter(|key| !key.is_off())
        {
            report.refuse_with(
                other,
                "a service with a network_mode joins no networks",
                "remove networks or network_mode",
            );
        }
        if !spec.template.network_mode.is_default() {
            return joined;
        }
    }
    let mut memberships = memberships.unwrap_or_default();
    if memberships.is_empty() {
        memberships.insert(fallback.to_owned(), networks::Membership::default());
    }
    let count = memberships.len();
    let more = more_names(scope, service.key, fields, report);
    for (key, membership) in memberships {
        let key = match scope.networks.predefined(&key) {
            None => key,
            Some(Predefined::Bridge) => BRIDGE.into(),
            Some(alone) => {
                let (mode, name) = match alone {
                    Predefined::Host => (NetworkMode::Host, "host"),
                    _ => (NetworkMode::None, "none"),
                };
                spec.template.network_mode = mode;
                if count > 1 {
                    report.refuse_with(
                        find("networks").unwrap_or(service),
                        format!("the network {name} can't be combined with others"),
                        "remove it, or the other networks",
                    );
                }
                continue;
            }
        };
        let implicit = [DEFAULT, BRIDGE].into_iter();
        joined.implicit.extend(implicit.filter(|name| *name == key));
        let full = scope.networks.full_name(&key, scope.input.stack);
        if let Some(address) = membership.address {
            joined.addresses.insert(full.clone(), address);
        }
        let names = joined
            .names
            .entry(full)
            .or_insert_with(|| vec![service.key.to_owned()]);
        for name in membership.aliases.into_iter().chain(more.iter().cloned()) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
    }
    if !spec.template.network_mode.is_default() {
        joined = Joined::default();
    }
    joined
}

/// Reads `container_name:`. [`more_names`] refuses an invalid one where it has to be a DNS name.
pub(super) fn container_name(field: &Field<'_>) -> Option<String> {
    let (Value::Number(name, _) | Value::Text(name)) = &field.node.value else {
        return None;
    };
    (!name.is_empty() && names::check_alias(name).is_ok()).then(|| name.clone())
}

/// Returns the names that a service has on all its networks because of `container_name`, `hostname` and links.
fn more_names(
    scope: &Scope<'_, '_>,
    own: &str,
    fields: &[Field<'_>],
    report: &mut Report<'_>,
) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for key in fields {
        let is_name = key.key == "container_name" || key.key == "hostname";
        if !is_name || key.is_null() {
            continue;
        }
        // An invalid host name is reported where the container's settings are read.
        let Some(name) = key.scalar(report, "a name").filter(|name| !name.is_empty()) else {
            continue;
        };
        match names::check_alias(&name) {
            Ok(()) => scope.services.add_name(own, &name, &mut names),
            Err(problem) if key.key == "container_name" => report.refuse(key, problem),
            Err(_) => {}
        }
    }
    for name in scope.services.linked_names(own) {
        // Invalid ones are reported where the links are read.
        if names::check_alias(name).is_ok() {
            scope.services.add_name(own, name, &mut names);
        }
    }
    names
}

/// Reads `network_mode:`. For the interfaces of another service, also returns its key.
fn mode<'n>(
    scope: &Scope<'_, 'n>,
    own: &str,
    key: &Field<'n>,
    report: &mut Report<'_>,
) -> (NetworkMode, Option<(&'n str, Field<'n>)>) {
    let text = key
        .text(report, "host, none, bridge or service:NAME")
        .unwrap_or_default();
    let other = text
        .strip_prefix("service:")
        .or_else(|| text.strip_prefix("container:"));
    match (text, other) {
        ("" | "default" | "bridge", _) => {}
        ("host", _) => return (NetworkMode::Host, None),
        ("none", _) => return (NetworkMode::None, None),
        (_, Some(name)) => match scope.services.find(name) {
            Some(found) if found != own => {
                let full = scope.full_name(found);
                return (NetworkMode::Service(full), Some((found, key.clone())));
            }
            Some(_) => report.refuse(key, "a service can't share its own network"),
            None => {
                let problem = format!("there is no service {:?} in this file", shorten(name));
                let cure = match keys::nearest(name, &scope.services.keys) {
                    Some(near) => format!("did you mean {near}?"),
                    None => "use service:NAME with a service of this file".into(),
                };
                report.refuse_with(key, problem, cure);
            }
        },
        _ => report.refuse_with(
            key,
            format!("{:?} is not a network mode", shorten(text)),
            "use host, none or service:NAME; to join a network, list it under networks:",
        ),
    }
    (NetworkMode::Networks, None)
}
