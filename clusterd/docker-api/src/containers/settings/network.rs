//! Networks, published ports and name resolution of a container.

use super::{given, or_empty, unsupported};
use crate::protocol::{ApiError, Result};
use api::model::{DnsSettings, HostEntry};
use docker_types::container::Create;
use docker_types::endpoint::Endpoint;
use docker_types::host_config::HostPort;
use engine::networks::{EndpointOptions, EndpointRequest, MacAddr, PortBinding};
use engine::{Config, Link, NetworkMode};
use std::net::{IpAddr, Ipv4Addr};
use std::str::FromStr;

/// Prefix of the driver options that change a container's interface: its name and its kernel parameters.
const INTERFACE_OPTIONS: &str = "com.docker.network.endpoint.";

/// Converts the settings on one network. Also returns the links on the default network, which aren't names in DNS.
pub(crate) fn endpoint(network: &str, settings: &Endpoint) -> Result<(EndpointRequest, Vec<Link>)> {
    let (fixed, driver_opts) = (
        or_empty(&settings.ipam_config),
        or_empty(&settings.driver_opts),
    );
    if let Some(key) = driver_opts
        .keys()
        .find(|key| key.starts_with(INTERFACE_OPTIONS))
    {
        return Err(unsupported(&format!("the driver option {key}")));
    }
    let mut endpoint = EndpointRequest {
        network: network_name(network).to_owned(),
        aliases: or_empty(&settings.aliases),
        addr: address(&fixed.ipv4_address)?,
        options: EndpointOptions {
            addr6: optional("IPv6 address", &fixed.ipv6_address)?,
            mac: mac(&settings.mac_address)?,
            link_local: fixed
                .link_local_ips
                .iter()
                .map(|text| link_local(text))
                .collect::<Result<_>>()?,
            links: Vec::new(),
            gateway_priority: settings.gw_priority,
            driver_opts,
        },
    };
    let of_default_network = add_links(&mut endpoint, &settings.links);
    Ok((endpoint, of_default_network))
}

/// Adds links to an endpoint, or returns them if that is on the default network.
fn add_links(endpoint: &mut EndpointRequest, texts: &Option<Vec<String>>) -> Vec<Link> {
    let links = links(&or_empty(texts));
    if endpoint.network == "bridge" {
        return links;
    }
    for Link { container, alias } in links {
        let pair = (container, alias);
        if !endpoint.options.links.contains(&pair) {
            endpoint.options.links.push(pair);
        }
    }
    Vec::new()
}

pub(super) fn apply(request: &Create, config: &mut Config) -> Result<()> {
    let host = &request.host_config;
    let first = network_name(&host.network_mode);
    if request.config.network_disabled {
        config.network = NetworkMode::None;
    } else if let Some(owner) = first.strip_prefix("container:") {
        config.network = NetworkMode::Container(owner.to_owned());
    } else {
        add_endpoints(request, config)?;
    }
    config.publish_all = host.publish_all_ports;
    for (port, hosts) in &host.port_bindings {
        let any = hosts.is_empty().then(HostPort::default);
        for host in hosts.iter().cloned().chain(any) {
            config.ports.push(binding(port, host)?);
        }
    }
    // Clients name a port once for each version of IP.
    config.ports.dedup();
    config.spec.dns = DnsSettings {
        servers: or_empty(&host.dns),
        search: or_empty(&host.dns_search),
        options: or_empty(&host.dns_options),
    };
    for entry in host.extra_hosts.iter().flatten() {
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

fn add_endpoints(request: &Create, config: &mut Config) -> Result<()> {
    let mode = &request.host_config.network_mode;
    for (network, settings) in &request.networking_config.endpoints_config {
        let (endpoint, links) = endpoint(network, settings)?;
        config.endpoints.push(endpoint);
        config.links.extend(links);
    }
    let first = network_name(mode);
    if config.endpoints.is_empty() || first == mode {
        // The engine keeps the first of two endpoints on one network, which the request may name by id and by name.
        config
            .endpoints
            .sort_by_key(|endpoint| endpoint.network != first);
        config
            .endpoints
            .push(endpoint(first, &Endpoint::default())?.0);
    }
    if let Some(main) = config.endpoints.first_mut() {
        main.options.mac = main.options.mac.or(mac(&request.config.mac_address)?);
        config
            .links
            .extend(add_links(main, &request.host_config.links));
    }
    Ok(())
}

/// Parses a field for which an empty text means absent.
fn optional<T: FromStr>(kind: &str, text: &str) -> Result<Option<T>> {
    let parsed = given(text).map(str::parse).transpose();
    parsed.map_err(|_| {
        ApiError::invalid(format!(
            "invalid {kind} {text:?}; correct it, or leave it out"
        ))
    })
}

fn mac(text: &str) -> Result<Option<MacAddr>> {
    optional("unicast MAC address", text)
}

fn link_local(text: &str) -> Result<IpAddr> {
    match text.parse() {
        Ok(IpAddr::V4(addr)) if addr.is_link_local() => Ok(addr.into()),
        Ok(IpAddr::V6(addr)) if addr.is_unicast_link_local() => Ok(addr.into()),
        _ => Err(ApiError::invalid(format!(
            "invalid link-local IP address {text:?}; use one in 169.254.0.0/16 or fe80::/10"
        ))),
    }
}

/// Returns a link on the default network as Docker shows it.
pub(crate) fn link_text(owner: &str, link: &Link) -> String {
    format!("/{}:/{owner}/{}", link.container, link.alias)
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
            "invalid port {text:?}; use a number from 1 to 65535, or on the node a range such as 8090-8092"
        ))
    };
    let text = given(host.host_port.as_str()).unwrap_or("0");
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = first.parse::<u16>().ok().zip(last.parse().ok());
    let (first, last) = range
        .filter(|(first, last)| first <= last)
        .ok_or_else(|| invalid(text))?;
    Ok(PortBinding {
        host_addr: address(&host.host_ip)?,
        host_port: first,
        host_port_last: (first < last).then_some(last),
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
