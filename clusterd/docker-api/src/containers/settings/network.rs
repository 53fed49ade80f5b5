//! Networks, published ports and name resolution of a container.

use super::given;
use crate::protocol::{ApiError, Result, refuse_unknown};
use api::model::{DnsSettings, HostEntry};
use engine::networks::{EndpointRequest, PortBinding};
use engine::{Config, Link, NetworkMode};
use serde::Deserialize;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// The part of `HostConfig` that concerns the network.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct NetworkSettings {
    network_mode: String,
    port_bindings: BTreeMap<String, Vec<HostPort>>,
    publish_all_ports: bool,
    links: Vec<String>,
    extra_hosts: Vec<String>,
    dns: Vec<String>,
    dns_search: Vec<String>,
    dns_options: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct HostPort {
    #[serde(alias = "HostIP")]
    host_ip: String,
    host_port: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct NetworkingConfig {
    endpoints_config: BTreeMap<String, EndpointSettings>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct EndpointSettings {
    aliases: Vec<String>,
    links: Vec<String>,
    #[serde(rename = "IPAMConfig")]
    ipam: Ipam,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Ipam {
    #[serde(rename = "IPv4Address")]
    addr: String,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

impl EndpointSettings {
    pub fn convert(mut self, network: &str) -> Result<(EndpointRequest, Vec<Link>)> {
        // Clients that replace a container send back the state of its endpoints.
        if self.rest.get("EndpointID").is_some_and(|id| id != "") {
            self.rest.remove("MacAddress");
        }
        for key in "NetworkID EndpointID Gateway IPAddress IPPrefixLen DNSNames".split(' ') {
            self.rest.remove(key);
        }
        refuse_unknown("EndpointConfig", &self.rest)?;
        refuse_unknown("IPAMConfig", &self.ipam.rest)?;
        let endpoint = EndpointRequest {
            network: network_name(network).to_owned(),
            aliases: self.aliases,
            addr: address(&self.ipam.addr)?,
        };
        Ok((endpoint, links(&self.links)))
    }
}

impl NetworkSettings {
    pub fn apply(self, config: &mut Config, networks: NetworkingConfig) -> Result<()> {
        config.links.extend(links(&self.links));
        for (network, settings) in networks.endpoints_config {
            let (endpoint, links) = settings.convert(&network)?;
            config.endpoints.push(endpoint);
            config.links.extend(links);
        }
        let first = network_name(&self.network_mode);
        if let Some(owner) = first.strip_prefix("container:") {
            config.network = NetworkMode::Container(owner.to_owned());
            config.endpoints.clear();
        } else if config.endpoints.is_empty() || first == self.network_mode {
            // The engine keeps the first of two endpoints on one network.
            config
                .endpoints
                .sort_by_key(|endpoint| endpoint.network != first);
            config
                .endpoints
                .push(EndpointSettings::default().convert(first)?.0);
        }
        config.publish_all = self.publish_all_ports;
        for (port, mut hosts) in self.port_bindings {
            if hosts.is_empty() {
                hosts.push(HostPort::default());
            }
            for host in hosts {
                config.ports.push(binding(&port, host)?);
            }
        }
        // Clients name a port once for each version of IP.
        config.ports.dedup();
        config.spec.dns = DnsSettings {
            servers: self.dns,
            search: self.dns_search,
            options: self.dns_options,
        };
        for entry in self.extra_hosts {
            let parts = entry
                .split_once(['=', ':'])
                .filter(|_| !entry.contains(char::is_control));
            let (name, address) = parts.ok_or_else(|| {
                ApiError::invalid(format!("invalid --add-host {entry:?}; write NAME:ADDRESS"))
            })?;
            config.spec.extra_hosts.push(HostEntry {
                name: name.to_owned(),
                address: address.to_owned(),
            });
        }
        Ok(())
    }
}

fn network_name(name: &str) -> &str {
    match name {
        "" | "default" => "bridge",
        name => name,
    }
}

fn address(text: &str) -> Result<Option<Ipv4Addr>> {
    match text {
        "" | "0.0.0.0" | "::" => Ok(None),
        _ => text.parse().map(Some).map_err(|_| {
            ApiError::invalid(format!(
                "{text:?} is not an IPv4 address; use one, or leave the address out"
            ))
        }),
    }
}

fn binding(port: &str, host: HostPort) -> Result<PortBinding> {
    let invalid = |text: &str| {
        ApiError::invalid(format!(
            "invalid port {text:?}; use one number from 1 to 65535"
        ))
    };
    let host_port =
        given(host.host_port).map_or(Ok(0), |text| text.parse().map_err(|_| invalid(&text)))?;
    Ok(PortBinding {
        host_addr: address(&host.host_ip)?,
        host_port,
        ..PortBinding::of_exposed(port).ok_or_else(|| invalid(port))?
    })
}

/// Parses `db`, `db:alias` and `/db:/web/alias`.
fn links(texts: &[String]) -> Vec<Link> {
    let name = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
    let pairs = texts
        .iter()
        .map(|text| text.split_once(':').unwrap_or((text, text)));
    pairs
        .map(|(container, alias)| Link {
            container: name(container),
            alias: name(alias),
        })
        .collect()
}
