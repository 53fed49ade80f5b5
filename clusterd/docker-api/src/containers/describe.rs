//! Parts of a container's description that the list and `inspect` share.

use crate::Api;
use api::model::MountSource;
use engine::networks::{Endpoint, PortBinding};
use engine::{Container, NetworkMode, Record};
use serde_json::{Value, json};
use std::net::Ipv4Addr;

pub(super) fn network_mode(record: &Record) -> String {
    match &record.config.network {
        NetworkMode::Host => "host".to_owned(),
        NetworkMode::None => "none".to_owned(),
        NetworkMode::Container(id) => format!("container:{id}"),
        NetworkMode::Own => {
            let requested = record.config.request["HostConfig"]["NetworkMode"].as_str();
            requested
                .filter(|mode| !mode.is_empty())
                .unwrap_or("default")
                .to_owned()
        }
    }
}

/// Returns the published ports, and then the exposed ones that aren't published, with 0 as the node's port.
pub(super) fn ports(record: &Record) -> Vec<PortBinding> {
    let Some(sandbox) = &record.state.sandbox else {
        return Vec::new();
    };
    let exposed = record
        .config
        .exposed
        .iter()
        .filter_map(|port| PortBinding::of_exposed(port));
    let closed = exposed.filter(|port| {
        !sandbox
            .ports
            .iter()
            .any(|open| port_name(open) == port_name(port))
    });
    sandbox.ports.clone().into_iter().chain(closed).collect()
}

pub(super) fn port_name(port: &PortBinding) -> String {
    format!("{}/{}", port.target, port.protocol)
}

pub(super) fn host_addr(port: &PortBinding) -> Ipv4Addr {
    port.host_addr.unwrap_or(Ipv4Addr::UNSPECIFIED)
}

/// Returns a container's addresses on a network. They are empty while it doesn't run.
pub(super) fn addresses(record: &Record, network: &str) -> Value {
    let mut endpoints = record
        .state
        .sandbox
        .iter()
        .flat_map(|sandbox| &sandbox.endpoints);
    let endpoint = endpoints.find(|endpoint| endpoint.network_name == network);
    let text = |get: &dyn Fn(&Endpoint) -> String| {
        endpoint
            .map(get)
            .filter(|text| text != "0.0.0.0")
            .unwrap_or_default()
    };
    json!({
        "NetworkID": text(&|endpoint| endpoint.network_id.clone()),
        "EndpointID": text(&|_| record.id.clone()),
        "IPAddress": text(&|endpoint| endpoint.addr.to_string()),
        "IPPrefixLen": endpoint.map_or(0, |endpoint| endpoint.prefix_len),
        "Gateway": text(&|endpoint| endpoint.gateway.to_string()),
        "MacAddress": text(&|endpoint| endpoint.mac.clone()),
        "GlobalIPv6Address": "",
        "GlobalIPv6PrefixLen": 0,
        "IPv6Gateway": "",
    })
}

pub(super) fn networks(record: &Record) -> Value {
    if matches!(record.config.network, NetworkMode::Host | NetworkMode::None) {
        return json!({ network_mode(record): addresses(record, "") });
    }
    let networks = record.config.endpoints.iter().map(|endpoint| {
        let mut shown = addresses(record, &endpoint.network);
        let mut aliases: Vec<&str> = endpoint
            .aliases
            .iter()
            .map(String::as_str)
            .filter(|alias| *alias != record.short_id())
            .collect();
        aliases.push(record.short_id());
        shown["Aliases"] = json!((endpoint.network != "bridge").then_some(aliases));
        shown["IPAMConfig"] = json!(endpoint.addr.map(|addr| json!({ "IPv4Address": addr })));
        shown["Links"] = Value::Null;
        shown["DriverOpts"] = Value::Null;
        if let (true, Some(id)) = (
            shown["NetworkID"] == "",
            record.config.network_ids.get(&endpoint.network),
        ) {
            shown["NetworkID"] = json!(id);
        }
        (endpoint.network.clone(), shown)
    });
    networks.collect()
}

pub(super) fn mounts(api: &Api, record: &Record) -> Value {
    let mounts = record.config.spec.mounts.iter().filter_map(|mount| {
        let mut shown = match &mount.source {
            MountSource::Volume(name) => {
                let source = api.engine.volumes().mountpoint(name);
                json!({ "Type": "volume", "Name": name, "Driver": "local", "Source": source.to_string_lossy() })
            }
            MountSource::Bind(path) => json!({ "Type": "bind", "Source": path }),
            MountSource::Anonymous | MountSource::Tmpfs(_) => return None,
        };
        shown["Destination"] = json!(mount.target);
        shown["RW"] = json!(!mount.read_only);
        shown["Mode"] = json!(if mount.read_only { "ro" } else { "rw" });
        shown["Propagation"] = json!(mount.options.propagation.as_deref().unwrap_or_default());
        Some(shown)
    });
    mounts.collect()
}

/// Adds the size of a container's own files, and that with its image. Blocks.
pub(super) fn add_sizes(api: &Api, container: &Container, shown: &mut Value) {
    let own = agent::shared::directory_size(&container.dir.upper()).unwrap_or(0);
    let image = api
        .images
        .list()
        .into_iter()
        .find(|image| image.id.to_string() == container.record().image_id);
    shown["SizeRw"] = json!(own);
    shown["SizeRootFs"] = json!(own + image.map_or(0, |image| image.size_bytes));
}
