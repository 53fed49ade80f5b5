//! Names that services have because of other keys than `networks`: `container_name`, `hostname`, and the `links` of other
//! services. In Docker, containers find each other by them.

use crate::field::{Field, Report};
use crate::keys;
use crate::names;
use api::template;
use api::yaml::{Node, Value, join_path, shorten};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// All services of the file, and what they say about each other.
pub(crate) struct Peers<'n> {
    /// Keys of the services.
    pub keys: BTreeSet<&'n str>,
    /// Keys of the services by their `container_name`.
    containers: BTreeMap<&'n str, &'n str>,
    /// The key `volumes` of each service that has it.
    volumes: BTreeMap<&'n str, Field<'n>>,
    /// Names that links give to other services, by the service's key.
    links: BTreeMap<&'n str, BTreeSet<&'n str>>,
    /// IPv4 addresses in the values of all services, except where a service asks for its own.
    addresses: BTreeSet<Ipv4Addr>,
}

impl<'n> Peers<'n> {
    /// Collects the names from the section `services:`, without reporting anything.
    pub fn new(section: &Field<'n>) -> Self {
        let mut peers = Self {
            keys: section.keys(),
            containers: BTreeMap::new(),
            volumes: BTreeMap::new(),
            links: BTreeMap::new(),
            addresses: BTreeSet::new(),
        };
        let Value::Map(services) = &section.node.value else {
            return peers;
        };
        for service in services {
            find_addresses(&service.node, &mut peers.addresses);
            if let Value::Map(entries) = &service.node.value {
                let name = entries.iter().find(|e| e.key == "container_name");
                if let Some(Value::Text(name)) = name.map(|entry| &entry.node.value) {
                    peers.containers.insert(name, &service.key);
                }
                if let Some(entry) = entries.iter().find(|e| e.key == "volumes") {
                    let path = join_path(&section.path, &service.key);
                    let field = Field {
                        path: join_path(&path, "volumes"),
                        key: &entry.key,
                        at: entry.at,
                        node: &entry.node,
                    };
                    peers.volumes.insert(&service.key, field);
                }
            }
        }
        for service in services {
            let Value::Map(entries) = &service.node.value else {
                continue;
            };
            let links = entries
                .iter()
                .filter(|e| e.key == "links" || e.key == "external_links");
            for entry in links {
                let Value::List(items) = &entry.node.value else {
                    continue;
                };
                for item in items {
                    if let Value::Text(text) = &item.value
                        && let (name, Some(alias)) = split(text)
                        && let Some(target) = peers.find(name)
                    {
                        peers.links.entry(target).or_default().insert(alias);
                    }
                }
            }
        }
        peers
    }

    /// Returns the key of a service, given its key or its `container_name`.
    pub fn find(&self, name: &str) -> Option<&'n str> {
        let key = self.keys.get(name).copied();
        key.or_else(|| self.containers.get(name).copied())
    }

    /// Returns the value of a service's key `volumes`.
    pub fn volumes(&self, key: &str) -> Option<Field<'n>> {
        let field = self.volumes.get(key).filter(|field| !field.is_null());
        field.cloned()
    }

    /// Returns true if a setting of any service contains this address.
    pub fn mention(&self, address: Ipv4Addr) -> bool {
        self.addresses.contains(&address)
    }

    /// Returns the names that the links of other services give to a service.
    pub fn linked_names(&self, key: &str) -> impl Iterator<Item = &'n str> + use<'_, 'n> {
        self.links.get(key).into_iter().flatten().copied()
    }

    /// Adds a name of the service `own`, unless another service is called so.
    pub fn add_name(&self, own: &str, name: &str, names: &mut BTreeSet<String>) {
        let is_free = name != own && !self.keys.contains(name) && name != "localhost";
        if is_free && !template::is_template(name) {
            names.insert(name.to_owned());
        }
    }
}

/// Splits `SERVICE[:ALIAS]`.
fn split(link: &str) -> (&str, Option<&str>) {
    match link.split_once(':') {
        Some((name, alias)) => (name, Some(alias)),
        None => (link, None),
    }
}

/// Collects everything that looks like an IPv4 address.
fn find_addresses(node: &Node, found: &mut BTreeSet<Ipv4Addr>) {
    match &node.value {
        Value::Text(text) => {
            let words = text.split(|c: char| !c.is_ascii_digit() && c != '.');
            found.extend(words.filter_map(|word| word.parse::<Ipv4Addr>().ok()));
        }
        Value::List(items) => items.iter().for_each(|item| find_addresses(item, found)),
        Value::Map(entries) => entries
            .iter()
            .filter(|entry| entry.key != "ipv4_address")
            .for_each(|entry| find_addresses(&entry.node, found)),
        Value::Null | Value::Bool(_) | Value::Number(..) | Value::Broken => {}
    }
}

/// Checks `links:` and returns the services, which have to start before this one.
pub(super) fn read_links<'n>(
    peers: &Peers<'n>,
    field: &Field<'n>,
    report: &mut Report<'_>,
) -> Vec<(&'n str, Field<'n>)> {
    let mut targets = Vec::new();
    for item in field.items(report, "a list of links").unwrap_or_default() {
        let Some(text) = item.text(report, "a service, or SERVICE:NAME") else {
            continue;
        };
        let (name, alias) = split(text);
        check_alias(&item, alias, report);
        match peers.find(name) {
            Some(key) => targets.push((key, item)),
            None => {
                let cure = match keys::nearest(name, &peers.keys) {
                    Some(near) => format!("did you mean {near}?"),
                    None => "declare it under services:".into(),
                };
                report.refuse_with(
                    &item,
                    format!("there is no service {:?}", shorten(name)),
                    cure,
                );
            }
        }
    }
    targets
}

/// Checks `external_links:`, links to containers that the file may not declare.
pub(super) fn read_external_links(peers: &Peers<'_>, field: &Field<'_>, report: &mut Report<'_>) {
    for item in field.items(report, "a list of links").unwrap_or_default() {
        let Some(text) = item.text(report, "a container, or CONTAINER:NAME") else {
            continue;
        };
        let (name, alias) = split(text);
        check_alias(&item, alias, report);
        if peers.find(name).is_some() {
            continue;
        }
        match alias.filter(|alias| *alias != name) {
            Some(alias) => {
                let (name, alias) = (shorten(name), shorten(alias));
                report.refuse_with(
                    &item,
                    format!("{name:?} is not in this file, so it can't be found as {alias:?}"),
                    format!(
                        "join an external network with it, and add {alias} to its aliases there"
                    ),
                );
            }
            None => report.warn(
                &item,
                format!(
                    "{:?} is found only if both services join the same external network",
                    shorten(name)
                ),
            ),
        }
    }
}

fn check_alias(item: &Field<'_>, alias: Option<&str>, report: &mut Report<'_>) {
    if let Some(Err(problem)) = alias.map(names::check_alias) {
        report.refuse(item, problem);
    }
}
