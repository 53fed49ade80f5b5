//! `--link`: a host name for another container and, on the default network, its variables.

use crate::networks::{PortBinding, Sandbox};
use crate::record::{Link, Record};
use crate::{Engine, Error, Result};
use api::model::{ContainerSpec, HostEntry};
use std::net::Ipv4Addr;

impl Engine {
    /// Adds a link to the settings of a container that is about to start with the network `own`.
    pub(super) fn add_link(
        &self,
        link: &Link,
        own_name: &str,
        own: &Sandbox,
        spec: &mut ContainerSpec,
    ) -> Result<()> {
        let Link { container, alias } = link;
        let other = self.find(container).map(|other| other.record());
        let is_default_network = own
            .endpoints
            .iter()
            .all(|endpoint| endpoint.network_name == "bridge");
        // DNS follows a container to its next address, which /etc/hosts doesn't.
        let has_alias = |other: &Record| {
            other
                .config
                .endpoints
                .iter()
                .any(|endpoint| endpoint.aliases.contains(alias))
        };
        if !is_default_network && (alias == container || other.as_deref().map_or(true, has_alias)) {
            return Ok(());
        }
        let other =
            other.map_err(|error| Error::Conflict(format!("--link {container}: {error}")))?;
        let mut endpoints = other
            .state
            .sandbox
            .iter()
            .flat_map(|sandbox| &sandbox.endpoints);
        let shared = endpoints.find(|endpoint| {
            own.endpoints
                .iter()
                .any(|own| own.network_id == endpoint.network_id)
        });
        let addr = shared.map(|endpoint| endpoint.addr).ok_or_else(|| {
            Error::Conflict(format!(
                "can't link to container {container}: start it first, on the same network"
            ))
        })?;
        let mut names = vec![alias];
        if is_default_network {
            names.extend([&other.name].into_iter().filter(|name| *name != alias));
            spec.env
                .splice(..0, variables(own_name, alias, &other, addr));
        }
        spec.extra_hosts
            .extend(names.into_iter().map(|name| HostEntry {
                name: name.clone(),
                address: addr.to_string(),
            }));
        Ok(())
    }
}

fn variables(own_name: &str, alias: &str, other: &Record, addr: Ipv4Addr) -> Vec<String> {
    let mut ports: Vec<_> = other
        .config
        .exposed
        .iter()
        .filter_map(|port| PortBinding::of_exposed(port))
        .collect();
    ports.sort_by_key(|port| port.target);
    let url = |port: &PortBinding| format!("{}://{addr}:{}", port.protocol, port.target);
    let mut entries: Vec<String> = ports
        .iter()
        .take(1)
        .map(|port| format!("PORT={}", url(port)))
        .collect();
    for port in &ports {
        let key = format!("PORT_{}_{}", port.target, port.protocol).to_uppercase();
        entries.extend([
            format!("{key}={}", url(port)),
            format!("{key}_ADDR={addr}"),
            format!("{key}_PORT={}", port.target),
            format!("{key}_PROTO={}", port.protocol),
        ]);
    }
    entries.push(format!("NAME=/{own_name}/{alias}"));
    let env = other
        .config
        .spec
        .env
        .iter()
        .filter(|entry| !entry.starts_with("PATH=") && !entry.starts_with("HOME="));
    entries.extend(env.map(|entry| format!("ENV_{entry}")));
    let prefix = alias.to_uppercase().replace('-', "_");
    entries
        .iter()
        .map(|entry| format!("{prefix}_{entry}"))
        .collect()
}
