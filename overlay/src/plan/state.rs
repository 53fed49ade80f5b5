//! Network state of a node, either desired or actual. Covers only the overlay's own objects.

use super::{
    names::{FIRST_IF, GATEWAY_IF},
    route_fallback::RouteFallback,
    shared_link::SharedLink,
    vips::VipTable,
};
use crate::{Protocol, TaskId};
use ipnet::{Ipv4Net, Ipv6Net};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, SocketAddrV4},
    sync::Arc,
};

/// MAC address.
pub type Mac = [u8; 6];

/// Published ports of a node, with the address and port of the task that each leads to.
pub type PublishedPorts = BTreeMap<(Protocol, u16), SocketAddrV4>;

/// Contents of the host's nftables table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostRules {
    /// Published ports.
    pub ports: PublishedPorts,
    /// Host's ends of the gateway links of tasks that have only internal networks, and so no way out.
    pub internal: BTreeSet<String>,
    /// UDP port on which only `members` may send VXLAN packets. Empty until the members are known.
    pub vxlan_ports: BTreeSet<u16>,
    /// Addresses of the cluster's nodes.
    pub members: BTreeSet<Ipv4Addr>,
}

impl HostRules {
    /// Returns what `self` has and `other` lacks.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let ports = self.ports.iter();
        let ports = ports.filter(|(key, to)| other.ports.get(*key) != Some(*to));
        Self {
            ports: ports.map(|(key, to)| (*key, *to)).collect(),
            internal: self.internal.difference(&other.internal).cloned().collect(),
            vxlan_ports: &self.vxlan_ports - &other.vxlan_ports,
            members: &self.members - &other.members,
        }
    }
}

/// Network state of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeState {
    /// State of the host's namespace.
    pub host: HostState,
    /// States of the networks' namespaces, by VNI.
    pub networks: BTreeMap<u32, NetworkState>,
    /// States of the tasks' namespaces.
    pub tasks: BTreeMap<TaskId, TaskNetState>,
}

/// State of the host's namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostState {
    /// Address of the gateway bridge. `None` if the bridge is missing, down or without an address.
    pub gateway: Option<Ipv4Net>,
    /// Host's ends of the tasks' gateway links, with the task's address that each leads to. `None` if the link is
    /// down or has no route.
    pub veths: BTreeMap<String, Option<Ipv4Addr>>,
    /// Contents of the host's nftables table. `None` if the table is missing or changed by another program.
    pub rules: Option<HostRules>,
}

/// Settings of a network's VXLAN port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vxlan {
    /// VXLAN network identifier.
    pub vni: u32,
    /// Source address on the underlay.
    pub local: Ipv4Addr,
    /// UDP port.
    pub port: u16,
    /// MTU, bytes.
    pub mtu: u32,
}

/// State of a network's namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NetworkState {
    /// True if the bridge exists and is up.
    pub bridge: bool,
    /// VXLAN port, and if it is up and in the bridge.
    pub vxlan: Option<(Vxlan, bool)>,
    /// Tasks' ports, and if each is up and in the bridge.
    pub ports: BTreeMap<String, bool>,
    /// Forwarding entries: MAC address to node.
    pub fdb: BTreeMap<Mac, Ipv4Addr>,
    /// Neighbour entries, which proxy ARP and its counterpart of IPv6 answer from.
    pub neigh: BTreeMap<IpAddr, Mac>,
}

/// Namespace of the other end of a task's link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerNs {
    /// Namespace of the network with this VNI.
    Network(u32),
    /// The host's namespace.
    Host,
}

/// State of a link in a task's namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkState {
    /// Namespace of the other end.
    pub peer_ns: PeerNs,
    /// Name of the other end.
    pub peer: String,
    /// Link-layer address.
    pub mac: Mac,
    /// MTU in bytes. A lower one that the container has set is left as it is.
    pub mtu: u32,
    /// Address with prefix. `None` if the link is down or lacks the desired address.
    pub addr: Option<Ipv4Net>,
    /// IPv6 address with prefix. Set only when the link is created.
    pub addr6: Option<Ipv6Net>,
}

/// State of a task's namespace.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TaskNetState {
    /// Links by name.
    pub links: BTreeMap<String, LinkState>,
    /// Next hop of the default route.
    pub gateway: Option<Ipv4Addr>,
    /// Way to the host through the first network's link. `None` if the task has a link to the host instead, or a part of
    /// the way is missing.
    pub shared_link: Option<SharedLink>,
    /// `None` if the task needs none, or another program has changed the rules.
    pub route_fallback: Option<RouteFallback>,
    /// True if one of the networks has IPv6.
    pub ipv6: bool,
    /// Virtual addresses, shared by tasks of the same networks. `None` if the table is missing or changed by another
    /// program.
    pub vips: Option<Arc<VipTable>>,
}

impl TaskNetState {
    /// Returns the name of the link with the default route.
    #[must_use]
    pub fn uplink(&self) -> &'static str {
        if self.links.contains_key(GATEWAY_IF) {
            GATEWAY_IF
        } else {
            FIRST_IF
        }
    }
}
