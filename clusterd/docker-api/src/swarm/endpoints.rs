//! Ports and addresses at which services and tasks are reached. Pure.

use super::object::{with_meta, with_stack};
use super::spec::{self, Networks};
use super::values::nonzero;
use api::model::{Meta, Service, Task, TaskAddress};
use docker_types::models::{
    EndpointPortConfig, EndpointSpec, IpamConfig, ServiceEndpoint, ServiceEndpointVirtualIps,
};
use docker_types::swarm::{Driver, IpamOptions, NetworkAttachment, TaskNetwork, TaskNetworkSpec};
use std::net::Ipv4Addr;

/// Name and id under which the link between a node and its tasks is shown. No network has them.
const LINK_NAME: &str = "docker_gwbridge";
const LINK_ID: &str = "0000000000000000000000000";

/// Returns a service's endpoint. A service with published ports and no virtual address shows `node`, the address of a
/// node: each node balances these ports, as the network `ingress` does in Swarm.
pub(super) fn of_service(
    service: &Service,
    written: Option<EndpointSpec>,
    networks: &Networks,
    node: Option<Ipv4Addr>,
) -> ServiceEndpoint {
    let vip = |network: String, addr: Ipv4Addr, prefix_len: u8| ServiceEndpointVirtualIps {
        network_id: Some(network),
        addr: Some(format!("{addr}/{prefix_len}")),
    };
    let vips = service.vips.iter().filter_map(|(id, addr)| {
        Some(vip(
            id.to_string(),
            *addr,
            networks.get(id)?.subnet.prefix_len(),
        ))
    });
    let mut vips: Vec<_> = vips.collect();
    if let (true, Some(port)) = (vips.is_empty(), service.spec.ingress_ports.first()) {
        vips.extend(port.addr.or(node).map(|addr| vip(LINK_ID.into(), addr, 32)));
    }
    let written = written.unwrap_or_default();
    let mut ports = spec::show_ports(&service.spec);
    for port in &mut ports {
        let is_same = |other: &&EndpointPortConfig| {
            (other.protocol, other.target_port) == (port.protocol, port.target_port)
                && other
                    .published_port
                    .is_none_or(|own| Some(own) == port.published_port)
        };
        let same = written.ports.iter().flatten().find(is_same);
        port.name = same.and_then(|same| same.name.clone());
    }
    ServiceEndpoint {
        spec: Some(written),
        ports: nonzero(ports),
        virtual_ips: nonzero(vips),
    }
}

/// Returns a task's addresses on its networks, or else that on the link to its node.
pub(super) fn of_task(task: &Task, networks: &Networks) -> Vec<NetworkAttachment> {
    let on_networks = task.addresses.iter();
    let on_networks = on_networks.filter_map(|address| on_network(address, networks));
    let link_addr = task
        .status
        .link_addr
        .filter(|_| !task.status.state.is_ended());
    on_networks.chain(link_addr.map(on_link)).collect()
}

fn driver(name: &str) -> Driver {
    Driver {
        name: name.into(),
        ..Driver::default()
    }
}

fn on_network(address: &TaskAddress, networks: &Networks) -> Option<NetworkAttachment> {
    let network = networks.get(&address.network)?;
    let spec = &network.spec;
    let shown = TaskNetwork {
        spec: TaskNetworkSpec {
            name: spec.name.clone(),
            labels: Some(with_stack(&spec.labels, spec.stack.as_deref())),
            scope: "swarm".into(),
        },
        driver_state: driver("overlay"),
        ipam_options: IpamOptions {
            driver: driver("default"),
            configs: vec![IpamConfig {
                subnet: Some(network.subnet.to_string()),
                ..IpamConfig::default()
            }],
        },
    };
    Some(NetworkAttachment {
        network: with_meta(network.id, network.meta, shown),
        addresses: vec![format!("{}/{}", address.addr, network.subnet.prefix_len())],
    })
}

fn on_link(addr: Ipv4Addr) -> NetworkAttachment {
    let shown = TaskNetwork {
        spec: TaskNetworkSpec {
            name: LINK_NAME.into(),
            labels: Some(Default::default()),
            scope: "local".into(),
        },
        driver_state: driver("bridge"),
        ipam_options: IpamOptions::default(),
    };
    NetworkAttachment {
        network: with_meta(LINK_ID, Meta::default(), shown),
        addresses: vec![format!("{addr}/32")],
    }
}
