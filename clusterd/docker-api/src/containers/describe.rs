//! Parts of a container's description that the list and `inspect` share.

use crate::Api;
use agent::shared::overlay_protocol;
use api::model::MountSource;
use docker_types::container::MountPoint;
use docker_types::endpoint::{Endpoint, FixedAddresses};
use engine::networks::{EndpointRequest, PortBinding};
use engine::{Container, NetworkMode, Record, Status};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// First version of the API in which a container's aliases are only those that the user has chosen.
const OWN_ALIASES_SINCE: u32 = 45;

pub(super) fn status(status: Status) -> &'static str {
    match status {
        Status::Created => "created",
        Status::Running => "running",
        Status::Paused => "paused",
        Status::Restarting => "restarting",
        Status::Exited => "exited",
        Status::Removed => "removing",
    }
}

/// Returns the published ports, and then the exposed ones that aren't published, with 0 as the node's port.
pub(super) fn ports(record: &Record) -> Vec<PortBinding> {
    let Some(sandbox) = &record.state.sandbox else {
        return Vec::new();
    };
    let mut ports = sandbox.ports.clone();
    let of_task = published_of_task(record).filter(|port| !sandbox.ports.contains(port));
    ports.extend(of_task);
    let published: BTreeSet<String> = ports.iter().map(port_name).collect();
    let exposed = exposed(record);
    let closed = exposed.difference(&published);
    ports.extend(closed.filter_map(|port| PortBinding::of_exposed(port)));
    ports
}

/// Returns the ports that lead to a task, also while it is stopped.
pub(super) fn published_of_task(record: &Record) -> impl Iterator<Item = PortBinding> {
    record.listing.published.iter().map(|port| PortBinding {
        protocol: overlay_protocol(port.protocol),
        host_addr: port.addr,
        host_port: port.published,
        host_port_last: None,
        target: port.target,
    })
}

/// Returns ports such as `80/tcp`. A task has those of its image, of `expose` and of `ports`.
pub(super) fn exposed(record: &Record) -> BTreeSet<String> {
    let mut ports = record.config.exposed.clone();
    for range in &record.listing.exposed {
        let protocol = range.protocol.as_str();
        ports.extend((range.first..=range.last).map(|port| format!("{port}/{protocol}")));
    }
    ports.extend(published_of_task(record).map(|port| port_name(&port)));
    ports
}

pub(super) fn port_name(port: &PortBinding) -> String {
    format!("{}/{}", port.target, port.protocol)
}

pub(super) fn host_addr(port: &PortBinding) -> String {
    port.host_addr.unwrap_or(Ipv4Addr::UNSPECIFIED).to_string()
}

fn text(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Returns a container's addresses on a network. They are empty while it doesn't run.
pub(super) fn addresses(record: &Record, network: &str) -> Endpoint {
    let mut endpoints = record
        .state
        .sandbox
        .iter()
        .flat_map(|sandbox| &sandbox.endpoints);
    let Some(endpoint) = endpoints.find(|endpoint| endpoint.network_name == network) else {
        return Endpoint::default();
    };
    let known = |addr: Ipv4Addr| text(Some(addr).filter(|addr| !addr.is_unspecified()));
    Endpoint {
        network_id: endpoint.network_id.clone(),
        endpoint_id: record.id.clone(),
        ip_address: known(endpoint.addr),
        ip_prefix_len: endpoint.prefix_len,
        gateway: known(endpoint.gateway),
        mac_address: endpoint.mac.clone(),
        global_ipv6_address: text(endpoint.addr6.map(|addr| addr.addr())),
        global_ipv6_prefix_len: endpoint.addr6.map_or(0, |addr| addr.prefix_len()),
        ..Endpoint::default()
    }
}

pub(super) fn networks(record: &Record, version: u32) -> BTreeMap<String, Endpoint> {
    let only = |name: &str| [(name.to_owned(), Endpoint::default())].into();
    match record.config.network {
        NetworkMode::Host => only("host"),
        NetworkMode::None => only("none"),
        _ => {
            let endpoints = record.config.endpoints.iter();
            endpoints
                .map(|own| (own.network.clone(), endpoint(record, own, version)))
                .collect()
        }
    }
}

fn endpoint(record: &Record, own: &EndpointRequest, version: u32) -> Endpoint {
    let (mut shown, options) = (addresses(record, &own.network), &own.options);
    if shown.network_id.is_empty() {
        shown.network_id = text(record.config.network_ids.get(&own.network));
        shown.mac_address = text(options.mac);
    }
    let fixed = FixedAddresses {
        ipv4_address: text(own.addr),
        ipv6_address: text(options.addr6),
        link_local_ips: options.link_local.iter().map(ToString::to_string).collect(),
    };
    let links = options
        .links
        .iter()
        .map(|(container, alias)| format!("{container}:{alias}"));
    let mut aliases = own.aliases.clone();
    if own.network != "bridge" {
        let mut names = vec![record.name.clone()];
        let others = aliases.iter().map(String::as_str);
        for name in others.chain([record.short_id(), record.hostname()]) {
            add_new(&mut names, name);
        }
        shown.dns_names = Some(names);
        if version < OWN_ALIASES_SINCE {
            add_new(&mut aliases, record.short_id());
        }
    }
    Endpoint {
        ipam_config: (fixed != FixedAddresses::default()).then_some(fixed),
        links: (!options.links.is_empty()).then(|| links.collect()),
        aliases: (!aliases.is_empty()).then_some(aliases),
        driver_opts: (!options.driver_opts.is_empty()).then(|| options.driver_opts.clone()),
        gw_priority: options.gateway_priority,
        ..shown
    }
}

fn add_new(names: &mut Vec<String>, name: &str) {
    if !names.iter().any(|known| known == name) {
        names.push(name.to_owned());
    }
}

pub(super) fn mounts(api: &Api, record: &Record) -> Vec<MountPoint> {
    let mounts = record.config.spec.mounts.iter().filter_map(|mount| {
        let propagation = mount.options.propagation.as_deref();
        let common = MountPoint {
            destination: mount.target.clone(),
            is_writable: !mount.read_only,
            mode: if mount.read_only { "ro" } else { "rw" }.into(),
            propagation: text(propagation),
            ..MountPoint::default()
        };
        match &mount.source {
            MountSource::Volume(name) => {
                let volumes = api.engine.volumes();
                let volume = volumes.record(name).unwrap_or_default();
                let driver = volume.driver().to_owned();
                let source = volume
                    .mountpoint
                    .unwrap_or_else(|| volumes.mountpoint(name));
                Some(MountPoint {
                    kind: "volume".into(),
                    name: name.clone(),
                    driver,
                    source: source.display().to_string(),
                    ..common
                })
            }
            MountSource::Bind(path) => Some(MountPoint {
                kind: "bind".into(),
                source: path.clone(),
                propagation: propagation.unwrap_or("rprivate").into(),
                ..common
            }),
            MountSource::Anonymous | MountSource::Tmpfs(_) => None,
        }
    });
    mounts.collect()
}

/// Returns the size of a container's own files, and that with its image, in bytes. Blocks.
pub(super) fn sizes(api: &Api, container: &Container) -> (u64, u64) {
    let own = support::disk_space::total(&container.dir.upper());
    let image = api.images.describe(&container.record().image_id);
    (own, own + image.map_or(0, |image| image.size_bytes))
}
