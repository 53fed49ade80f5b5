//! Network settings of a node's own container, which is no task.

use crate::{
    MacAddr,
    ids::{NetworkId, TaskId},
    task::{Protocol, PublishedPort},
};
use ipnet::{Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};

/// Network settings of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerNet {
    /// Id of the container, as the endpoints of a [`View`](crate::View) have it.
    pub id: TaskId,
    pub name: String,
    pub hostname: String,
    /// Empty for a container that has only its loopback.
    pub links: Vec<ContainerLink>,
    pub ports: Vec<PortBinding>,
    /// Name servers for other names than those of containers. Empty for the node's own.
    pub dns_servers: Vec<IpAddr>,
}

/// Link of a container to one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerLink {
    /// Name of the link inside the container, such as `eth0`.
    pub interface: String,
    pub network: Segment,
    pub addr: Ipv4Addr,
    /// Names of the container on this network. The first is the answer to a reverse lookup.
    pub names: Vec<String>,
    #[serde(default)]
    pub options: LinkOptions,
}

/// Settings that most links don't have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkOptions {
    /// Absent for the one that follows from the IPv4 address.
    pub mac: Option<MacAddr>,
    /// IPv6 address, with the prefix length of its subnet.
    pub addr6: Option<Ipv6Net>,
    pub link_local: Vec<IpAddr>,
    /// Names of other containers, each with a further name by which this container resolves it.
    pub peer_aliases: Vec<(String, String)>,
}

/// A network, as far as a link to it depends on it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Segment {
    pub id: NetworkId,
    pub name: String,
    pub kind: SegmentKind,
    /// Address of the gateway, with the prefix length of the subnet.
    pub gateway: Ipv4Net,
    /// Refuses connections to addresses outside the subnet.
    pub internal: bool,
    /// MTU in bytes; absent for the default.
    pub mtu: Option<u32>,
}

/// Way in which a network connects its containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SegmentKind {
    /// Containers are ports of a bridge of the host.
    Bridged,
    /// Each container has a routed link to the host, and can't reach the others.
    Routed,
    /// An overlay network of the cluster.
    Overlay,
}

/// Port of the node that is forwarded to a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortBinding {
    pub protocol: Protocol,
    /// The only address of the node that accepts the port; absent for all.
    pub host_addr: Option<Ipv4Addr>,
    /// Port on the node. A request may have 0 for a free one.
    pub host_port: u16,
    /// In a request, the end of a range that starts at `host_port`. The first free port of the range is taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_port_last: Option<u16>,
    /// Port in the container.
    pub target: u16,
}

impl From<PublishedPort> for PortBinding {
    fn from(port: PublishedPort) -> Self {
        Self {
            protocol: port.protocol,
            host_addr: None,
            host_port: port.published,
            host_port_last: None,
            target: port.target,
        }
    }
}

impl PortBinding {
    /// Parses a container's port such as `80` or `53/udp`, and leaves the choice of the node's port open.
    #[must_use]
    pub fn of_exposed(text: &str) -> Option<Self> {
        let (target, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        Some(Self {
            protocol: Protocol::ALL
                .into_iter()
                .find(|known| known.to_string().eq_ignore_ascii_case(protocol))?,
            host_addr: None,
            host_port: 0,
            host_port_last: None,
            target: target.parse().ok().filter(|port| *port != 0)?,
        })
    }

    /// Returns true if both would accept the same connection.
    #[must_use]
    pub fn collides_with(&self, other: &Self) -> bool {
        let addrs = self.host_addr.zip(other.host_addr);
        (self.protocol, self.host_port) == (other.protocol, other.host_port)
            && addrs.is_none_or(|(a, b)| a == b)
    }
}

impl ContainerLink {
    /// Returns the MAC address of the container's interface.
    #[must_use]
    pub fn mac(&self) -> MacAddr {
        self.options.mac.unwrap_or(MacAddr::of(self.addr))
    }

    /// Returns true for a link to a network of this node alone.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.network.kind != SegmentKind::Overlay
    }
}

impl ContainerNet {
    /// Returns the links to networks of this node alone.
    pub fn local_links(&self) -> impl Iterator<Item = &ContainerLink> {
        self.links.iter().filter(|link| link.is_local())
    }

    /// Returns the links to overlay networks.
    pub fn overlay_links(&self) -> impl Iterator<Item = &ContainerLink> {
        self.links.iter().filter(|link| !link.is_local())
    }

    /// Returns the link with the default route and the published ports: the first local one, preferably not internal.
    #[must_use]
    pub fn uplink(&self) -> Option<&ContainerLink> {
        self.local_links().min_by_key(|link| link.network.internal)
    }
}
