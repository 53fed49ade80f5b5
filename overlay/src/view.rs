//! The cluster's networks, as the managers describe them to this node.
//!
//! Networks and endpoints are shared by pointer, so that a new view copies only those that changed.

use crate::ids::{NetworkId, ServiceId, TaskId};
use crate::proxy_companion::{RouteKeys, Routes};
use crate::task::Protocol;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

/// Desired state of all networks that this node's tasks use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    /// Revision of the view, which the owner chooses; see [`Overlay::watch_applied`](crate::Overlay::watch_applied).
    #[serde(default)]
    pub revision: u64,
    /// Networks by id.
    pub networks: BTreeMap<NetworkId, Arc<Network>>,
    /// Published ports that every node accepts.
    #[serde(default)]
    pub ingress: Arc<Ingress>,
    /// Public keys of the nodes that can encrypt, by advertise address. Empty if nothing is encrypted.
    #[serde(default)]
    pub keys: BTreeMap<Ipv4Addr, [u8; 32]>,
    /// Settings of the path between the nodes.
    #[serde(default)]
    pub data_path: DataPath,
    /// Connections that this node refuses.
    #[serde(skip)]
    pub guards: Guards,
    /// Absent if this node serves no route.
    #[serde(skip)]
    pub routes: Option<Arc<Routes>>,
    /// Absent until the managers have sent them. A proxy that runs keeps its own then.
    #[serde(skip)]
    pub route_keys: Option<Arc<RouteKeys>>,
}

/// Connections that a node refuses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Guards {
    /// Subnets that containers may not reach, apart from name servers there.
    pub closed_subnets: Vec<Ipv4Net>,
    /// Limits of published ports.
    pub ports: Vec<PortGuard>,
    /// No task can open connections to the outside, whatever its networks.
    pub is_isolated: bool,
}

/// The clients of a published port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortGuard {
    /// Protocol and number on the node.
    pub port: (Protocol, u16),
    /// Name of the service whose tasks have the port on their nodes; empty for a port of all nodes.
    pub service: String,
    /// The only subnets whose clients may use it; absent for all.
    pub allow: Option<Vec<IpNet>>,
}

/// Settings of the path between the nodes. Managers of earlier releases send none of them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataPath {
    /// Smallest uplink MTU of all nodes in bytes. If absent, the last known one applies.
    pub mtu: Option<u32>,
    /// Addresses from which VXLAN packets are accepted. If empty, those of the nodes that the view names elsewhere.
    pub members: BTreeSet<Ipv4Addr>,
    /// All networks and published ports use the tunnel.
    #[serde(default)]
    pub encrypted: bool,
    /// `encrypted` is about to change, so the tunnel has to be open for probes.
    #[serde(default)]
    pub switching: bool,
}

/// Published ports that every node accepts, and forwards to ready tasks on any node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ingress {
    /// Advertise addresses of all nodes.
    pub nodes: BTreeSet<Ipv4Addr>,
    /// Ports by protocol and number.
    pub ports: BTreeMap<(Protocol, u16), IngressPort>,
}

/// A port that every node accepts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IngressPort {
    /// Port in the tasks.
    pub target: u16,
    /// The only address of a node that accepts the port; absent for all.
    pub addr: Option<Ipv4Addr>,
    /// Ready tasks, with the advertise addresses of their nodes.
    pub tasks: BTreeMap<TaskId, Ipv4Addr>,
    /// Tasks that exist and aren't ready yet, or not any more. Other nodes may not know that yet.
    #[serde(default)]
    pub others: BTreeSet<TaskId>,
}

/// A network with its endpoints on all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// Name of the network. Also works as a domain after other names (`redis.demo`).
    pub name: String,
    /// VXLAN network identifier, 1 to 2^24 - 1.
    pub vni: u32,
    /// Subnet of the endpoints and virtual addresses.
    pub subnet: Ipv4Net,
    /// IPv6 subnet, which has an address for each one of `subnet`.
    #[serde(default)]
    pub subnet6: Option<Ipv6Net>,
    /// Tasks that have only internal networks can't open connections to the outside.
    #[serde(default)]
    pub internal: bool,
    /// Encrypts the packets between nodes.
    #[serde(default)]
    pub encrypted: bool,
    /// Requested MTU in bytes; absent for the largest possible.
    #[serde(default)]
    pub mtu: Option<u32>,
    /// Endpoints by task, until the task is removed.
    pub endpoints: BTreeMap<TaskId, Arc<Endpoint>>,
    /// Services by id.
    pub services: BTreeMap<ServiceId, Service>,
}

/// Endpoint of a task on a network, on any node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// Address on the network. The MAC address is derived from it.
    pub addr: Ipv4Addr,
    /// Advertise address (VTEP) of the task's node.
    pub node: Ipv4Addr,
    /// Service that the task belongs to, if any.
    pub service: Option<ServiceId>,
    /// Number of the task's replica in its service, from 1. It is 0 if it is unknown, and without a service.
    #[serde(default)]
    pub slot: u32,
    /// Names of the task. The first is the answer to a reverse lookup.
    pub names: Vec<String>,
    /// Additional names of this task alone.
    pub aliases: Vec<String>,
    /// Host name that the user has chosen. It replaces the first name in a reverse lookup.
    #[serde(default)]
    pub hostname: Option<String>,
    /// Includes the endpoint in the names and virtual addresses of its service. Packets reach it either way.
    pub ready: bool,
    /// Progress of the task's start, which matters while the endpoint is not ready.
    #[serde(default)]
    pub stage: Stage,
    /// Present if another version of its service gets the traffic. `ready` and `stage` then describe a task that has stopped serving.
    #[serde(default)]
    pub aside: Option<Aside>,
    /// The virtual address of its service avoids it, because another ready endpoint is much nearer.
    #[serde(default)]
    pub is_far: bool,
}

/// An endpoint as the tasks on its side of a release see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aside {
    /// Side of the task.
    pub side: Side,
    /// See [`Endpoint::ready`].
    pub ready: bool,
    /// See [`Endpoint::stage`].
    pub stage: Stage,
}

/// The tasks of a stack that run beside the version that serves. They reach each other, so that no request crosses versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    /// The new version, before it gets the traffic.
    Candidate,
    /// The old version, after it has lost the traffic.
    Retired,
}

/// Progress of a task's start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The managers don't know yet that the container runs. The name of its service leads the task to itself.
    Preparing,
    /// The container runs and has never been ready. Its service's names also lead others to it, if no endpoint is ready.
    Starting,
    /// The task is ready, or has been.
    #[default]
    Started,
}

impl Endpoint {
    /// Returns true until the task is ready for the first time.
    pub(crate) fn is_new(&self) -> bool {
        !self.ready && self.stage != Stage::Started
    }

    /// Returns the endpoint on one side of a release, or as it is without a side.
    #[must_use]
    pub fn on_side(self, side: Option<Side>) -> Self {
        let Some(side) = side else {
            return self;
        };
        let aside = Aside {
            side,
            ready: self.ready,
            stage: self.stage,
        };
        Self {
            aside: Some(aside),
            ready: false,
            stage: Stage::Started,
            ..self
        }
    }
}

impl Network {
    /// Returns the addresses that each service's names lead to: its ready endpoints, or else its starting ones.
    pub(crate) fn backends(&self) -> BTreeMap<&ServiceId, Vec<Ipv4Addr>> {
        let (mut ready, mut starting) =
            (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        for endpoint in self.endpoints.values() {
            match &endpoint.service {
                Some(service) if endpoint.ready => {
                    ready.entry(service).or_default().push(endpoint.addr)
                }
                Some(service) if endpoint.stage == Stage::Starting => {
                    starting.entry(service).or_default().push(endpoint.addr)
                }
                _ => {}
            }
        }
        starting.extend(ready);
        starting
    }

    /// Returns the addresses that each service's virtual address leads to: its [backends](Self::backends) that aren't far, or else all.
    pub(crate) fn near_backends(&self) -> BTreeMap<&ServiceId, Vec<Ipv4Addr>> {
        let far: BTreeSet<Ipv4Addr> = self
            .endpoints
            .values()
            .filter(|endpoint| endpoint.is_far)
            .map(|endpoint| endpoint.addr)
            .collect();
        let mut backends = self.backends();
        for addrs in backends.values_mut() {
            if addrs.iter().any(|addr| !far.contains(addr)) {
                addrs.retain(|addr| !far.contains(addr));
            }
        }
        backends
    }
}

/// A service on a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Names of the service: the full name first (`shop_redis`), then short names and aliases.
    pub names: Vec<String>,
    /// Stack of the service. A short name used by several stacks resolves to the service of the client's own stack.
    pub stack: Option<String>,
    /// Virtual address. `None` means DNS round robin: names resolve to the tasks' addresses.
    pub vip: Option<Ipv4Addr>,
    /// An update replaces its tasks. TCP connections to `vip` wait instead of being refused.
    #[serde(skip)]
    pub is_being_replaced: bool,
    /// The candidates of its stack reach only its candidates, even while it has none.
    #[serde(default)]
    pub is_on_trial: bool,
}

impl Service {
    /// Returns the name that Docker Compose gives to the container of a replica, such as `shop-redis-1`.
    pub(crate) fn compose_name(&self, slot: u32) -> Option<String> {
        let stack = self.stack.as_deref()?;
        let short = self.names.first()?.strip_prefix(stack)?.strip_prefix('_')?;
        (slot > 0).then(|| format!("{stack}-{short}-{slot}"))
    }
}
