//! Converts assignments to the types of the crate `overlay`. Pure.

use crate::assignments::desired::Desired;
use crate::assignments::route_view;
use crate::container::{hostname, short_id};
use api::convert;
use api::model::{IngressPort, NetworkMode, Protocol, Task, TaskTemplate};
use api::proto;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// An invalid part of an assignment.
#[derive(Debug, thiserror::Error)]
pub enum ViewError {
    /// A field has an invalid value.
    #[error(transparent)]
    Field(#[from] convert::ConvertError),
    /// The overlay refuses the value.
    #[error(transparent)]
    Overlay(#[from] overlay::Error),
    /// The overlay refuses an id.
    #[error(transparent)]
    Id(#[from] overlay::InvalidId),
    /// A node's public key is invalid.
    #[error("the public key of node {0} is invalid")]
    Key(Ipv4Addr),
    /// A subnet in the settings of routes is invalid.
    #[error("routes: {0:?} is not a subnet")]
    RouteSubnet(String),
    /// A network's subnet is invalid.
    #[error("network {network}: {subnet:?} is not a subnet")]
    Subnet {
        /// Name of the network.
        network: String,
        /// Subnet as received.
        subnet: String,
    },
}

/// Returns the name of a service's task.
fn task_name(service: &str, slot: u32) -> String {
    format!("{service}.{slot}")
}

/// Returns the view of all networks, and the errors of the parts that are left out because they are invalid.
#[must_use]
pub fn from_assignments(desired: &Desired) -> (overlay::View, Vec<ViewError>) {
    let mut problems = Vec::new();
    let mut networks: BTreeMap<Bytes, (overlay::NetworkId, overlay::Network)> = BTreeMap::new();
    for network in desired.networks.values() {
        match empty_network(network) {
            Ok(made) => drop(networks.insert(network.id.clone(), made)),
            Err(problem) => problems.push(problem),
        }
    }
    for endpoint in desired.endpoints.values() {
        let Some((_, network)) = networks.get_mut(&endpoint.network) else {
            continue;
        };
        match add_endpoint(network, endpoint) {
            Ok(()) => {}
            Err(problem) => problems.push(problem),
        }
    }
    for service in desired.services.values() {
        let Some((_, network)) = networks.get_mut(&service.network) else {
            continue;
        };
        match service_id(&service.service) {
            Ok(id) => {
                let made = overlay::Service {
                    names: service.names.clone(),
                    stack: service.stack.clone(),
                    vip: service.vip.map(Ipv4Addr::from),
                    is_being_replaced: service.is_being_replaced,
                    is_on_trial: service.is_on_trial,
                };
                network.services.insert(id, made);
            }
            Err(problem) => problems.push(problem),
        }
    }
    let networks = networks
        .into_values()
        .map(|(id, network)| (id, Arc::new(network)))
        .collect();
    let ingress = Arc::new(ingress(&desired.ingress, &mut problems));
    let routes = route_view::routes(&desired.routes).unwrap_or_else(|problem| {
        problems.push(problem);
        None
    });
    let view = overlay::View {
        routes,
        route_keys: desired.route_keys.as_ref().map(route_view::keys),
        revision: desired.revision,
        networks,
        ingress,
        keys: keys(&desired.keys, &mut problems),
        guards: desired
            .members
            .guards
            .as_ref()
            .map(guards)
            .unwrap_or_default(),
        data_path: overlay::DataPath {
            members: desired.members.all.clone(),
            mtu: desired.members.mtu,
            encrypted: desired.members.encrypted,
            switching: desired.members.switching,
        },
    };
    (view, problems)
}

/// Returns the view after a message that changes only endpoints, published ports and routes, as most do. Returns `None` for other
/// messages and invalid ones, which need [`from_assignments`]. `view` belongs to `before`.
#[must_use]
pub fn updated(
    view: &overlay::View,
    before: &Desired,
    message: &proto::Assignments,
) -> Option<overlay::View> {
    let others = message.networks.len()
        + message.networks_removed.len()
        + message.services.len()
        + message.services_removed.len();
    if message.full || others > 0 || message.keys.is_some() || message.members.is_some() {
        return None;
    }
    let mut view = view.clone();
    view.revision = message.revision;
    for key in &message.endpoints_removed {
        let network = view.networks.get_mut(&network_id(&key.network).ok()?)?;
        Arc::make_mut(network)
            .endpoints
            .remove(&task_id(&key.task).ok()?);
    }
    for endpoint in &message.endpoints {
        let network = view
            .networks
            .get_mut(&network_id(&endpoint.network).ok()?)?;
        add_endpoint(Arc::make_mut(network), endpoint).ok()?;
    }
    if let Some(ports) = &message.ingress {
        update_ingress(Arc::make_mut(&mut view.ingress), &before.ingress, ports)?;
    }
    if let Some(table) = &message.routes {
        view.routes = route_view::routes(table).ok()?;
    }
    if let Some(keys) = &message.route_keys {
        view.route_keys = Some(route_view::keys(keys));
    }
    Some(view)
}

/// Converts only the tasks that differ. Returns `None` if nodes or ports differ too.
fn update_ingress(
    view: &mut overlay::Ingress,
    old: &proto::Ingress,
    new: &proto::Ingress,
) -> Option<()> {
    if old.nodes != new.nodes
        || old.routes.len() != new.routes.len()
        || view.ports.len() != new.routes.len()
    {
        return None;
    }
    for (old, new) in old
        .routes
        .iter()
        .zip(&new.routes)
        .filter(|(old, new)| old != new)
    {
        let port = IngressPort::try_from(new.port.filter(|_| old.port == new.port)?).ok()?;
        let route = view
            .ports
            .get_mut(&(protocol(port.protocol), port.published))?;
        let (removed, added) = differing(&old.tasks, &new.tasks);
        for task in removed {
            route.tasks.remove(&task_id(&task.task).ok()?);
        }
        for task in added {
            route
                .tasks
                .insert(task_id(&task.task).ok()?, task.node.into());
        }
        let (removed, added) = differing(&old.others, &new.others);
        for task in removed {
            route.others.remove(&task_id(task).ok()?);
        }
        for task in added {
            route.others.insert(task_id(task).ok()?);
        }
    }
    Some(())
}

/// Returns two lists without their common beginning and end.
fn differing<'a, T: PartialEq>(old: &'a [T], new: &'a [T]) -> (&'a [T], &'a [T]) {
    let head = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let (old, new) = (&old[head..], &new[head..]);
    let tail = old
        .iter()
        .rev()
        .zip(new.iter().rev())
        .take_while(|(a, b)| a == b)
        .count();
    (&old[..old.len() - tail], &new[..new.len() - tail])
}

/// Returns the nodes' public keys by address. Leaves out invalid ones and adds their errors.
fn keys(keys: &proto::NodeKeys, problems: &mut Vec<ViewError>) -> BTreeMap<Ipv4Addr, [u8; 32]> {
    let mut made = BTreeMap::new();
    for key in &keys.keys {
        let node = Ipv4Addr::from(key.node);
        match overlay::linux::parse_public_key(&key.key) {
            Some(key) => drop(made.insert(node, key)),
            None => problems.push(ViewError::Key(node)),
        }
    }
    made
}

/// Returns the connections that the node refuses. An invalid subnet of a port admits nobody.
fn guards(guards: &proto::Guards) -> overlay::Guards {
    let ports = guards.ports.iter().filter_map(|port| {
        let key = (
            protocol(port.protocol().try_into().ok()?),
            port.published.try_into().ok()?,
        );
        Some(overlay::PortGuard {
            port: key,
            service: port.service.clone(),
            allow: (!port.is_open).then(|| port.allow.iter().flat_map(|it| it.parse()).collect()),
        })
    });
    overlay::Guards {
        closed_subnets: guards
            .closed_subnets
            .iter()
            .flat_map(|it| it.parse())
            .collect(),
        ports: ports.collect(),
        is_isolated: guards.is_isolated,
    }
}

/// Returns the published ports that every node accepts. Leaves out invalid ones and adds their errors.
fn ingress(ingress: &proto::Ingress, problems: &mut Vec<ViewError>) -> overlay::Ingress {
    let mut made = overlay::Ingress {
        nodes: ingress.nodes.iter().copied().map(Ipv4Addr::from).collect(),
        ports: BTreeMap::new(),
    };
    for route in &ingress.routes {
        let Some(port) = route.port else { continue };
        let port = match IngressPort::try_from(port) {
            Ok(port) => port,
            Err(problem) => {
                problems.push(problem.into());
                continue;
            }
        };
        let mut tasks = BTreeMap::new();
        for task in &route.tasks {
            match task_id(&task.task) {
                Ok(id) => drop(tasks.insert(id, Ipv4Addr::from(task.node))),
                Err(problem) => problems.push(problem),
            }
        }
        let mut others = BTreeSet::new();
        for task in &route.others {
            match task_id(task) {
                Ok(id) => drop(others.insert(id)),
                Err(problem) => problems.push(problem),
            }
        }
        let (target, addr) = (port.target, port.addr);
        let route = overlay::IngressPort {
            target,
            addr,
            tasks,
            others,
        };
        made.ports
            .insert((protocol(port.protocol), port.published), route);
    }
    made
}

pub fn protocol(protocol: Protocol) -> overlay::Protocol {
    match protocol {
        Protocol::Tcp => overlay::Protocol::Tcp,
        Protocol::Udp => overlay::Protocol::Udp,
        Protocol::Sctp => overlay::Protocol::Sctp,
    }
}

/// Returns the managers' name of a protocol.
#[must_use]
pub fn protocol_of(protocol: overlay::Protocol) -> Protocol {
    match protocol {
        overlay::Protocol::Tcp => Protocol::Tcp,
        overlay::Protocol::Udp => Protocol::Udp,
        overlay::Protocol::Sctp => Protocol::Sctp,
    }
}

fn service_id(bytes: &Bytes) -> Result<overlay::ServiceId, ViewError> {
    Ok(overlay::ServiceId::new(
        convert::service_id(bytes)?.to_string(),
    )?)
}

fn network_id(bytes: &Bytes) -> Result<overlay::NetworkId, ViewError> {
    Ok(overlay::NetworkId::new(
        convert::network_id(bytes)?.to_string(),
    )?)
}

pub(crate) fn task_id(bytes: &Bytes) -> Result<overlay::TaskId, ViewError> {
    Ok(overlay::TaskId::new(convert::task_id(bytes)?.to_string())?)
}

fn empty_network(
    network: &proto::NetworkView,
) -> Result<(overlay::NetworkId, overlay::Network), ViewError> {
    let id = network_id(&network.id)?;
    let subnet = network.subnet.parse().map_err(|_| ViewError::Subnet {
        network: network.name.clone(),
        subnet: network.subnet.clone(),
    })?;
    let made = overlay::Network {
        name: network.name.clone(),
        vni: network.vni,
        subnet,
        subnet6: network
            .subnet6
            .as_ref()
            .and_then(|subnet| subnet.parse().ok()),
        internal: network.internal,
        mtu: network.mtu,
        encrypted: network.encrypted,
        endpoints: BTreeMap::new(),
        services: BTreeMap::new(),
    };
    Ok((id, made))
}

fn add_endpoint(
    network: &mut overlay::Network,
    endpoint: &proto::Endpoint,
) -> Result<(), ViewError> {
    let id = task_id(&endpoint.task)?;
    let name = task_name(&endpoint.service_name, endpoint.slot);
    let (service, names) = match endpoint.names.is_empty() {
        true => (
            Some(service_id(&endpoint.service)?),
            vec![
                name.clone(),
                format!("{name}.{id}"),
                short_id(convert::task_id(&endpoint.task)?),
            ],
        ),
        false => (None, endpoint.names.clone()),
    };
    let made = overlay::Endpoint {
        addr: Ipv4Addr::from(endpoint.addr),
        node: Ipv4Addr::from(endpoint.vtep),
        service,
        slot: endpoint.slot,
        names,
        aliases: Vec::new(),
        hostname: Some(endpoint.hostname.clone()).filter(|it| !it.is_empty()),
        ready: endpoint.ready,
        stage: match (endpoint.was_ready, endpoint.starting) {
            (true, _) => overlay::Stage::Started,
            (_, true) => overlay::Stage::Starting,
            _ => overlay::Stage::Preparing,
        },
        aside: None,
        is_far: false,
    };
    let side = match endpoint.side() {
        proto::Traffic::Candidate => Some(overlay::Side::Candidate),
        proto::Traffic::Retired => Some(overlay::Side::Retired),
        proto::Traffic::Unspecified | proto::Traffic::Admitted | proto::Traffic::Held => None,
    };
    network.endpoints.insert(id, Arc::new(made.on_side(side)));
    Ok(())
}

/// Returns the network attachments and published ports of a task with a namespace of its own. `node` is this node's host
/// name.
///
/// # Errors
/// When an id is unusable as a file name. Ids that the managers have created never are.
pub fn task_network(
    task: &Task,
    template: &TaskTemplate,
    node: &str,
) -> Result<overlay::TaskNet, ViewError> {
    let dns = &template.container.dns.servers;
    let networks = task
        .addresses
        .iter()
        .map(|held| {
            let network = overlay::NetworkId::new(held.network.to_string())?;
            Ok(overlay::Attachment {
                network,
                addr: held.addr,
                aliases: Vec::new(),
            })
        })
        .collect::<Result<_, ViewError>>()?;
    let ports = task
        .ports
        .iter()
        .map(|port| overlay::PublishedPort {
            protocol: protocol(port.protocol),
            published: port.published,
            target: port.target,
        })
        .collect();
    Ok(overlay::TaskNet {
        id: overlay::TaskId::new(task.id.to_string())?,
        hostname: hostname(task, template, node),
        names: vec![task.name(), format!("{}.{}", task.name(), task.id)],
        networks,
        ports,
        // An invalid address is refused with the container's settings.
        dns_servers: dns.iter().filter_map(|addr| addr.parse().ok()).collect(),
        isolated: template.network_mode == NetworkMode::None,
    })
}
