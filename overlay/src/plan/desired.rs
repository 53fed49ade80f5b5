//! Desired state of the node, from the cluster view and the local tasks.

use super::{
    gateway::gateway_of,
    ipv6::{MTU_MIN, ipv6_of},
    names::{FIRST_IF, GATEWAY_IF, gateway_port, host_veth, mac_of, network_port},
    route_fallback::Proxies,
    shared_link::SharedLink,
    state::{
        HostRules, HostState, LinkState, NetworkState, NodeState, PeerNs, TaskNetState, Vxlan,
    },
    vips::{VipTable, add_network, own_table, vip_table},
};
use crate::{ContainerNet, Network, NetworkId, TaskId, TaskNet, View};
use ipnet::{Ipv4Net, Ipv6Net};
use message::Message;
use message::message;
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddrV4},
    sync::Arc,
};

/// Size of VXLAN's headers in bytes. Overlay networks have this much less MTU than the underlay.
const VXLAN_OVERHEAD: u32 = 50;
/// Size of WireGuard's headers over IPv4 in bytes.
pub const WIREGUARD_OVERHEAD: u32 = 60;
/// Size of the IPv4 and TCP headers in bytes.
const TCP_OVERHEAD: u32 = 40;
/// MTU of Ethernet in bytes, which clients of published ports assume.
const ETHERNET_MTU: u32 = 1500;

/// Features that not every supported kernel has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KernelFeatures {
    /// True if the kernel has IPv6.
    pub has_ipv6: bool,
    /// True if the kernel accepts the rules of a [`SharedLink`].
    pub can_share_link: bool,
    /// True if the kernel accepts the rules of a [`RouteFallback`](super::RouteFallback).
    pub can_match_sockets: bool,
}

/// Settings of the node that the desired state depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeParams {
    /// Advertise address of this node.
    pub vtep: Ipv4Addr,
    /// Source address of this node's VXLAN packets. Differs from `vtep` behind 1:1 NAT.
    pub local_addr: Ipv4Addr,
    /// UDP port of VXLAN.
    pub vxlan_port: u16,
    /// MTU of this node's link to the others, bytes.
    pub uplink_mtu: u32,
    /// Smallest MTU of all nodes' links, bytes.
    pub underlay_mtu: u32,
    /// Subnet of the gateway bridge.
    pub pool: Ipv4Net,
    /// Features of this node's kernel.
    pub kernel: KernelFeatures,
    /// True if all networks and published ports use the tunnel.
    pub encrypts_all: bool,
}

impl NodeParams {
    /// Returns the MTU of overlay networks in bytes.
    #[must_use]
    pub fn overlay_mtu(&self) -> u32 {
        let below = match self.encrypts_all {
            true => self.tunnel_mtu(),
            false => self.underlay_mtu,
        };
        below.saturating_sub(VXLAN_OVERHEAD)
    }

    /// Returns the settings of a VXLAN link. `encrypted` puts it into the tunnel even if the cluster's other traffic is plain.
    #[must_use]
    pub fn vxlan(&self, vni: u32, mtu: u32, encrypted: bool) -> Vxlan {
        let (local, port) = match encrypted || self.encrypts_all {
            true => (self.vtep, self.encrypted_port()),
            false => (self.local_addr, self.vxlan_port),
        };
        Vxlan {
            vni,
            local,
            port,
            mtu,
        }
    }

    /// Returns the MTU in bytes of the link for published ports. It carries whatever a client or a task sends, if need be
    /// in two fragments: a UDP sender would lose its datagram otherwise, and often never learn why.
    ///
    /// The fragments of a node with a larger MTU than others might not reach them, so such a node asks the sender for
    /// smaller packets instead.
    #[must_use]
    pub fn ingress_mtu(&self) -> u32 {
        match self.uplink_mtu > self.underlay_mtu {
            true => self.overlay_mtu(),
            false => self.overlay_mtu().max(ETHERNET_MTU),
        }
    }

    /// Returns the largest TCP segment in bytes that reaches another node without fragments.
    #[must_use]
    pub fn segment_max(&self) -> u32 {
        self.overlay_mtu().saturating_sub(TCP_OVERHEAD)
    }

    /// Returns the advertise address if it is on no link of this node.
    #[must_use]
    pub fn nat_addr(&self) -> Option<Ipv4Addr> {
        (self.vtep != self.local_addr).then_some(self.vtep)
    }

    /// Returns the MTU of the encrypted link between the nodes in bytes.
    #[must_use]
    pub fn tunnel_mtu(&self) -> u32 {
        self.underlay_mtu.saturating_sub(WIREGUARD_OVERHEAD)
    }

    /// Returns the UDP port of the encrypted link. The VXLAN ports of encrypted networks have the same inside it, which
    /// tells them from others.
    #[must_use]
    pub fn encrypted_port(&self) -> u16 {
        self.vxlan_port
            .checked_add(1)
            .unwrap_or(self.vxlan_port - 1)
    }

    /// Returns true for the VXLAN port of an encrypted network.
    #[must_use]
    pub fn is_encrypted(&self, vxlan: &Vxlan) -> bool {
        vxlan.port == self.encrypted_port()
    }

    /// Returns the IPv6 subnet of a network, unless its requested MTU is too small for IPv6.
    #[must_use]
    pub fn ipv6_subnet(&self, network: &Network) -> Option<Ipv6Net> {
        let is_possible = self.kernel.has_ipv6 && network.mtu.is_none_or(|mtu| mtu >= MTU_MIN);
        network.subnet6.filter(|_| is_possible)
    }

    /// Returns a warning if the largest packets of a network travel in fragments.
    #[must_use]
    pub fn fragments_warning(&self, network: &Network) -> Option<Message> {
        let excess = self
            .network_mtu(network)
            .checked_sub(self.unfragmented_mtu(network));
        excess.filter(|excess| *excess > 0).map(|excess| {
            message!(
                "network {} has IPv6, which needs an MTU of {MTU_MIN}, so its largest packets go between nodes in fragments, which \
                 is slower",
                network.name;
                "raise the smallest MTU of the nodes' links from {} to {}, or turn IPv6 off", self.underlay_mtu, self.underlay_mtu + excess
            )
        })
    }

    /// Returns the size in bytes of the largest packet of a network that fits into one packet between the nodes.
    fn unfragmented_mtu(&self, network: &Network) -> u32 {
        match network.encrypted {
            true => self.tunnel_mtu().saturating_sub(VXLAN_OVERHEAD),
            false => self.overlay_mtu(),
        }
    }

    /// Returns the MTU of a network in bytes: the requested one, as far as the underlay allows it, but enough for IPv6.
    fn network_mtu(&self, network: &Network) -> u32 {
        let needed = network.subnet6.map_or(0, |_| MTU_MIN);
        let allowed = self.unfragmented_mtu(network).max(needed);
        network.mtu.map_or(allowed, |mtu| mtu.min(allowed))
    }

    /// Returns the MTU in bytes of a task's link to both a network and the outside. Packets from the outside may be larger
    /// than the network's, and a link drops those above its MTU.
    fn shared_mtu(&self, network: &Network) -> u32 {
        let outside = network.mtu.unwrap_or(u32::MAX).min(self.uplink_mtu);
        outside.max(self.network_mtu(network))
    }
}

/// A task of this node.
#[derive(Debug, Clone)]
pub struct LocalTask {
    /// Network settings from the agent.
    pub net: Arc<TaskNet>,
    /// Address on the gateway bridge.
    pub gateway_addr: Ipv4Addr,
    /// True if the task reaches the host through [`GATEWAY_IF`]. It never changes, because programs may have read the name.
    pub has_gateway_if: bool,
    /// Set once the task's namespace is complete. Until then, the task only keeps its networks in use and its links
    /// from being removed as leftovers.
    pub attached: bool,
}

/// Adds everything of `inherited` that `desired` lacks, so that it isn't removed. Used until all tasks of the node
/// are known, because an unknown task may still be adopted.
pub fn keep_inherited(desired: &mut NodeState, inherited: &NodeState) {
    fn keep<K: Ord + Clone, V: Clone>(into: &mut BTreeMap<K, V>, from: &BTreeMap<K, V>) {
        for (key, value) in from {
            into.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
    keep(&mut desired.host.veths, &inherited.host.veths);
    if let (Some(want), Some(have)) = (&mut desired.host.rules, &inherited.host.rules) {
        keep(&mut want.ports, &have.ports);
        want.internal.extend(have.internal.iter().cloned());
    }
    for (vni, have) in &inherited.networks {
        let want = desired.networks.entry(*vni).or_insert_with(|| have.clone());
        keep(&mut want.ports, &have.ports);
    }
    keep(&mut desired.tasks, &inherited.tasks);
}

/// Returns the desired state of this node.
#[must_use]
pub fn desired<'a>(
    params: &NodeParams,
    view: &View,
    locals: impl IntoIterator<Item = &'a LocalTask>,
) -> NodeState {
    let members = view.data_path.members.clone();
    let rules = HostRules {
        vxlan_ports: members
            .first()
            .map(|_| params.vxlan_port)
            .into_iter()
            .collect(),
        members,
        ..HostRules::default()
    };
    let mut state = NodeState {
        host: HostState {
            gateway: Ipv4Net::new(gateway_of(params.pool), params.pool.prefix_len()).ok(),
            rules: Some(rules),
            ..HostState::default()
        },
        ..NodeState::default()
    };
    // Most tasks of a node use the same networks and so share one table of virtual addresses.
    let mut vips: BTreeMap<Vec<&NetworkId>, Arc<VipTable>> = BTreeMap::new();
    let proxies = Proxies::of(view);
    for local in locals {
        let task = &local.net;
        if task.isolated {
            // Its namespace has only a loopback.
            if local.attached {
                state.tasks.insert(task.id.clone(), TaskNetState::default());
            }
            continue;
        }
        let veth = host_veth(&task.id);
        state.host.veths.insert(veth, Some(local.gateway_addr));
        for attachment in &task.networks {
            if let Some(network) = view.networks.get(&attachment.network) {
                state
                    .networks
                    .entry(network.vni)
                    .or_insert_with(|| network_state(params, network))
                    .ports
                    .insert(network_port(&task.id), true);
            }
        }
        if local.attached {
            let networks = task.networks.iter().map(|a| &a.network).collect();
            let vips = vips
                .entry(networks)
                .or_insert_with(|| Arc::new(vip_table(params, view, task)));
            let mut task_netns =
                task_state(params, view, local, own_table(params, view, task, vips));
            if params.kernel.can_match_sockets {
                task_netns.route_fallback = proxies.fallback(task);
            }
            state.tasks.insert(task.id.clone(), task_netns);
            let gateway = local.gateway_addr;
            let rules = state.host.rules.get_or_insert_default();
            if is_internal(view, task) {
                rules.internal.insert(host_veth(&task.id));
            }
            for port in &task.ports {
                rules.ports.insert(
                    (port.protocol, port.published),
                    SocketAddrV4::new(gateway, port.target),
                );
            }
        }
    }
    state
}

/// Returns true if the task has no way to the outside: the cluster is isolated, or the task has networks and all are internal.
#[must_use]
pub fn is_internal(view: &View, task: &TaskNet) -> bool {
    if view.guards.is_isolated {
        return true;
    }
    let is_internal = |id| {
        view.networks
            .get(id)
            .is_some_and(|network| network.internal)
    };
    !task.networks.is_empty() && task.networks.iter().all(|a| is_internal(&a.network))
}

fn network_state(params: &NodeParams, network: &Network) -> NetworkState {
    let mut state = NetworkState {
        bridge: true,
        vxlan: Some((
            params.vxlan(network.vni, params.network_mtu(network), network.encrypted),
            true,
        )),
        ..NetworkState::default()
    };
    let remote = network
        .endpoints
        .values()
        .filter(|endpoint| endpoint.node != params.vtep);
    let mut remote: Vec<_> = remote
        .map(|endpoint| (endpoint.addr, endpoint.node))
        .collect();
    // Maps are built much faster from sorted keys.
    remote.sort_by_key(|(addr, _)| addr.to_bits());
    state.fdb = remote
        .iter()
        .map(|(addr, node)| (mac_of(*addr), *node))
        .collect();
    let addrs = remote.iter().map(|(addr, _)| *addr);
    state.neigh = addrs
        .clone()
        .map(|addr| (addr.into(), mac_of(addr)))
        .collect();
    if let Some(subnet) = params.ipv6_subnet(network) {
        state
            .neigh
            .extend(addrs.map(|addr| (ipv6_of(subnet, addr).into(), mac_of(addr))));
    }
    state
}

/// Returns the desired state of one task's namespace.
fn task_state(
    params: &NodeParams,
    view: &View,
    local: &LocalTask,
    vips: Arc<VipTable>,
) -> TaskNetState {
    let task = &local.net;
    let mut state = TaskNetState {
        gateway: Some(gateway_of(params.pool)),
        vips: Some(vips),
        ..TaskNetState::default()
    };
    if local.has_gateway_if {
        state
            .links
            .insert(GATEWAY_IF.to_owned(), host_link(params, local));
    } else if task.networks.is_empty() {
        state
            .links
            .insert(FIRST_IF.to_owned(), host_link(params, local));
    }
    for (index, attachment) in task.networks.iter().enumerate() {
        let Some(network) = view.networks.get(&attachment.network) else {
            continue;
        };
        let mut link = network_link(params, network, &task.id, attachment.addr);
        if index == 0 && !local.has_gateway_if {
            link.mtu = params.shared_mtu(network);
            state.shared_link = link
                .addr
                .map(|inner| shared_link(params, network, local, inner));
        }
        state.ipv6 |= link.addr6.is_some();
        state.links.insert(format!("eth{index}"), link);
    }
    state
}

fn host_link(params: &NodeParams, local: &LocalTask) -> LinkState {
    LinkState {
        peer_ns: PeerNs::Host,
        peer: host_veth(&local.net.id),
        mac: mac_of(local.gateway_addr),
        mtu: params.uplink_mtu,
        // A host address (/32): the task reaches everything else, other tasks included, through the host.
        addr: Ipv4Net::new(local.gateway_addr, 32).ok(),
        addr6: None,
    }
}

fn shared_link(
    params: &NodeParams,
    network: &Network,
    local: &LocalTask,
    inner: Ipv4Net,
) -> SharedLink {
    let id = &local.net.id;
    SharedLink {
        vni: network.vni,
        port: network_port(id),
        gateway_port: gateway_port(id),
        host_veth: host_veth(id),
        inner,
        subnet6: params.ipv6_subnet(network),
        outer: local.gateway_addr,
        gateway: gateway_of(params.pool),
        mtu: params.shared_mtu(network),
        network_mtu: params.network_mtu(network),
    }
}

fn network_link(params: &NodeParams, network: &Network, id: &TaskId, addr: Ipv4Addr) -> LinkState {
    LinkState {
        peer_ns: PeerNs::Network(network.vni),
        peer: network_port(id),
        mac: mac_of(addr),
        mtu: params.network_mtu(network),
        addr: Ipv4Net::new(addr, network.subnet.prefix_len()).ok(),
        addr6: params
            .ipv6_subnet(network)
            .and_then(|subnet| Ipv6Net::new(ipv6_of(subnet, addr), subnet.prefix_len()).ok()),
    }
}

/// Adds the networks on which the view has an address for the node's proxy to `node`, and returns the proxy's namespace.
pub fn add_proxy(
    node: &mut NodeState,
    params: &NodeParams,
    view: &View,
    id: &TaskId,
) -> TaskNetState {
    let mut state = TaskNetState::default();
    for network in view.networks.values() {
        let Some(endpoint) = network.endpoints.get(id) else {
            continue;
        };
        let link = LinkState {
            addr6: None,
            ..network_link(params, network, id, endpoint.addr)
        };
        node.networks
            .entry(network.vni)
            .or_insert_with(|| network_state(params, network))
            .ports
            .insert(link.peer.clone(), true);
        state.links.insert(format!("net{}", network.vni), link);
    }
    state
}

/// Adds the overlay networks of a node's own container to `node`, and returns their part of the container's namespace.
/// Leaves out links whose address the view doesn't confirm.
pub fn add_guest(
    node: &mut NodeState,
    params: &NodeParams,
    view: &View,
    guest: &ContainerNet,
) -> TaskNetState {
    let (mut state, mut vips) = (TaskNetState::default(), VipTable::new());
    for wanted in guest.overlay_links() {
        let confirms = |network: &&Arc<Network>| {
            network
                .endpoints
                .get(&guest.id)
                .is_some_and(|endpoint| endpoint.addr == wanted.addr)
        };
        let Some(network) = view.networks.get(&wanted.network.id).filter(confirms) else {
            continue;
        };
        let link = network_link(params, network, &guest.id, wanted.addr);
        node.networks
            .entry(network.vni)
            .or_insert_with(|| network_state(params, network))
            .ports
            .insert(link.peer.clone(), true);
        add_network(&mut vips, network, params.ipv6_subnet(network));
        state.ipv6 |= link.addr6.is_some();
        state.links.insert(wanted.interface.clone(), link);
    }
    state.vips = Some(Arc::new(vips));
    state
}
