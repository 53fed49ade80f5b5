//! Overlay networks.

use super::{Labels, Meta, NetworkId, NodeId, TaskId};
use crate::wire::Proto;
use ipnet::{Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

/// An overlay network of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Network {
    /// Id, unique in the cluster.
    pub id: NetworkId,
    /// Revision and times of the last changes.
    pub meta: Meta,
    /// The configuration that the user asked for.
    pub spec: NetworkSpec,
    /// VXLAN network identifier (VNI), 1 to 2^24-1, unique in the cluster.
    pub vni: u32,
    /// Addresses of the network. Overlaps with no other network.
    pub subnet: Ipv4Net,
    /// Containers on the network that are no tasks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<ContainerEndpoint>,
    /// Proxies of the nodes that serve routes to tasks on the network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxies: Vec<ContainerEndpoint>,
}

/// Address of a node's own container on an attachable network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct ContainerEndpoint {
    /// First 128 bits of the container's id. Takes the place of a task's id among the network's endpoints.
    pub id: TaskId,
    /// Node that runs the container.
    pub node: NodeId,
    /// Address on the network.
    pub addr: Ipv4Addr,
    /// Name of the container, then its aliases.
    pub names: Vec<String>,
}

impl Network {
    /// Returns the endpoints that belong to no task: containers and proxies.
    pub fn guests(&self) -> impl Iterator<Item = &ContainerEndpoint> {
        self.containers.iter().chain(&self.proxies)
    }

    /// Returns the IPv6 subnet, if the network has IPv6: the requested one, or a unique local one (RFC 4193).
    #[must_use]
    pub fn ipv6_subnet(&self) -> Option<Ipv6Net> {
        if !self.spec.ipv6 {
            return None;
        }
        self.spec.subnet6.or_else(|| {
            let unique = (self.id.0 << 72) >> 8;
            let local = (0xfd << 120) | unique;
            Ipv6Net::new(Ipv6Addr::from(local), 64).ok()
        })
    }
}

/// The configuration of a network, as the user asked for it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct NetworkSpec {
    /// Name, unique in the cluster: `STACK_NAME` for a network of a stack.
    pub name: String,
    /// Stack that the network belongs to.
    pub stack: Option<String>,
    /// Labels.
    pub labels: Labels,
    /// Requested subnet; absent to take a free one from the cluster's address pool.
    pub subnet: Option<Ipv4Net>,
    /// Blocks connections to addresses outside the network.
    pub internal: bool,
    /// Admits containers that are no tasks.
    pub attachable: bool,
    /// Part of the subnet that tasks and services get their addresses from; absent for all of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_range: Option<Ipv4Net>,
    /// Addresses that no task or service gets by itself.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub reserved: BTreeSet<Ipv4Addr>,
    /// Largest packet in bytes; absent for what the nodes' network allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
    /// Encrypts the packets between nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,
    /// Gives containers an IPv6 address too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ipv6: bool,
    /// IPv6 subnet; absent to derive one from the network's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subnet6: Option<Ipv6Net>,
    /// Options and address pools as a client of Docker's API wrote them, as JSON; empty if the other fields say it all.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub docker_form: String,
}
