//! Changes from the actual to the desired state, in an order in which each can succeed.

use super::{
    route_fallback::RouteFallback,
    shared_link::SharedLink,
    state::{
        HostRules, HostState, LinkState, Mac, NetworkState, NodeState, PeerNs, TaskNetState, Vxlan,
    },
    vips::{VipChange, VipComparisons},
};
use crate::TaskId;
use ipnet::Ipv4Net;
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

/// Change of the node's network state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Op {
    /// Create or complete the gateway bridge, with this address, and enable forwarding on the host.
    CreateGateway(Ipv4Net),
    /// Bring up the host's end of a gateway link and route the task's address to it.
    RouteVeth(String, Ipv4Addr),
    /// Delete the host's end of a gateway link.
    DeleteVeth(String),
    /// Replace the host's nftables table.
    ResetTable(HostRules),
    /// Change entries of the host's nftables table.
    ChangeTable {
        /// New entries, and changed ones as they will be.
        add: HostRules,
        /// Removed entries, and changed ones as they were.
        del: HostRules,
    },
    /// Create the namespace of the network with this VNI.
    CreateNetwork(u32),
    /// Change a network's namespace.
    Network(u32, NetworkOp),
    /// Remove the namespace of a network.
    RemoveNetwork(u32),
    /// Create the namespace of a task.
    CreateTask(TaskId),
    /// Change a task's namespace.
    Task(TaskId, TaskOp),
    /// Remove the namespace of a task.
    RemoveTask(TaskId),
}

/// Change in a network's namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetworkOp {
    /// Create the bridge, or bring it up.
    CreateBridge,
    /// Create the VXLAN port, up and in the bridge.
    CreateVxlan(Vxlan),
    /// Delete the VXLAN port, which also deletes its forwarding and neighbour entries.
    DeleteVxlan,
    /// Bring the VXLAN port up and back into the bridge.
    JoinVxlan,
    /// Bring a task's port up and back into the bridge.
    JoinPort(String),
    /// Delete a task's port.
    DeletePort(String),
    /// Set the node that a MAC address is forwarded to. Replaces an entry for another node.
    SetFdb(Mac, Ipv4Addr),
    /// Delete a forwarding entry.
    DeleteFdb(Mac, Ipv4Addr),
    /// Set the MAC address of a neighbour.
    SetNeigh(IpAddr, Mac),
    /// Delete a neighbour entry.
    DeleteNeigh(IpAddr),
}

/// Change in a task's namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TaskOp {
    /// Create both ends of a link, with addresses. Replaces a link of the same name.
    CreateLink(String, LinkState),
    /// Bring a link up and set its address.
    SetAddr(String, Ipv4Net),
    /// Set the MTU of both ends of a link.
    SetMtu(String, LinkState),
    /// Create or complete the way to the host through the first network's link.
    ShareLink(SharedLink),
    /// Set the default route through this link.
    SetGateway(&'static str, Ipv4Addr),
    /// Replace the rules for the proxies' connections.
    SetRouteFallback(RouteFallback),
    /// Change the virtual addresses.
    Vips(Arc<VipChange>),
}

/// Returns the changes from `actual` to `desired`. An object is created before others that need it, and new entries
/// are added before old ones are deleted.
#[must_use]
pub fn diff(desired: &NodeState, actual: &NodeState) -> Vec<Op> {
    let mut ops = Vec::new();
    diff_host(&desired.host, &actual.host, &mut ops);
    for (vni, network) in &desired.networks {
        let existing = actual.networks.get(vni);
        if existing.is_none() {
            ops.push(Op::CreateNetwork(*vni));
        }
        let steps = diff_network(network, existing.unwrap_or(&NetworkState::default()));
        ops.extend(steps.into_iter().map(|op| Op::Network(*vni, op)));
    }
    let missing = TaskNetState::default();
    let mut vips = VipComparisons::default();
    for (id, task) in &desired.tasks {
        let existing = actual.tasks.get(id);
        if existing.is_none() {
            ops.push(Op::CreateTask(id.clone()));
        }
        let existing = existing.unwrap_or(&missing);
        let mut steps = diff_links(task, existing, actual);
        steps.extend(vips.change(task, existing).map(TaskOp::Vips));
        ops.extend(steps.into_iter().map(|op| Op::Task(id.clone(), op)));
    }
    // Published ports lead to tasks, so they follow the tasks.
    match (&desired.host.rules, &actual.host.rules) {
        (Some(want), None) => ops.push(Op::ResetTable(want.clone())),
        (Some(want), Some(have)) if want != have => ops.push(Op::ChangeTable {
            add: want.without(have),
            del: have.without(want),
        }),
        _ => {}
    }
    for id in actual.tasks.keys() {
        if !desired.tasks.contains_key(id) {
            ops.push(Op::RemoveTask(id.clone()));
        }
    }
    for vni in actual.networks.keys() {
        if !desired.networks.contains_key(vni) {
            ops.push(Op::RemoveNetwork(*vni));
        }
    }
    ops
}

fn diff_host(desired: &HostState, actual: &HostState, ops: &mut Vec<Op>) {
    for name in actual.veths.keys() {
        if !desired.veths.contains_key(name) {
            ops.push(Op::DeleteVeth(name.clone()));
        }
    }
    if let Some(addr) = desired.gateway
        && actual.gateway != Some(addr)
    {
        ops.push(Op::CreateGateway(addr));
    }
    for (name, leads_to) in &actual.veths {
        if let Some(Some(addr)) = desired.veths.get(name)
            && *leads_to != Some(*addr)
        {
            ops.push(Op::RouteVeth(name.clone(), *addr));
        }
    }
}

/// Returns the changes within one network's namespace.
#[must_use]
pub fn diff_network(desired: &NetworkState, actual: &NetworkState) -> Vec<NetworkOp> {
    let mut ops = Vec::new();
    for name in actual.ports.keys() {
        if !desired.ports.contains_key(name) {
            ops.push(NetworkOp::DeletePort(name.clone()));
        }
    }
    if desired.bridge && !actual.bridge {
        ops.push(NetworkOp::CreateBridge);
    }
    let mut entries_survive = true;
    match (desired.vxlan, actual.vxlan) {
        (Some((want, _)), Some((have, joined))) if want == have => {
            if !joined {
                ops.push(NetworkOp::JoinVxlan);
            }
        }
        (Some((want, _)), have) => {
            if have.is_some() {
                ops.push(NetworkOp::DeleteVxlan);
            }
            ops.push(NetworkOp::CreateVxlan(want));
            entries_survive = false;
        }
        (None, Some(_)) => {
            ops.push(NetworkOp::DeleteVxlan);
            entries_survive = false;
        }
        (None, None) => {}
    }
    for (name, joined) in &actual.ports {
        if !joined && desired.ports.contains_key(name) {
            ops.push(NetworkOp::JoinPort(name.clone()));
        }
    }
    let (no_fdb, no_neigh) = (BTreeMap::new(), BTreeMap::new());
    let (fdb, neigh) = if entries_survive {
        (&actual.fdb, &actual.neigh)
    } else {
        (&no_fdb, &no_neigh)
    };
    // Most changes concern only the readiness of endpoints.
    if (fdb, neigh) == (&desired.fdb, &desired.neigh) {
        return ops;
    }
    for (mac, node) in &desired.fdb {
        if fdb.get(mac) != Some(node) {
            ops.push(NetworkOp::SetFdb(*mac, *node));
        }
    }
    for (addr, mac) in &desired.neigh {
        if neigh.get(addr) != Some(mac) {
            ops.push(NetworkOp::SetNeigh(*addr, *mac));
        }
    }
    for (mac, node) in fdb {
        if !desired.fdb.contains_key(mac) {
            ops.push(NetworkOp::DeleteFdb(*mac, *node));
        }
    }
    for addr in neigh.keys() {
        if !desired.neigh.contains_key(addr) {
            ops.push(NetworkOp::DeleteNeigh(*addr));
        }
    }
    ops
}

/// Returns the changes within one task's namespace. `peers` says which of the links' other ends exist.
#[must_use]
pub fn diff_task(desired: &TaskNetState, actual: &TaskNetState, peers: &NodeState) -> Vec<TaskOp> {
    let mut ops = diff_links(desired, actual, peers);
    ops.extend(
        VipComparisons::default()
            .change(desired, actual)
            .map(TaskOp::Vips),
    );
    ops
}

fn diff_links(desired: &TaskNetState, actual: &TaskNetState, peers: &NodeState) -> Vec<TaskOp> {
    let mut ops = Vec::new();
    let mut gateway = actual.gateway;
    let mut shared_link = actual.shared_link.as_ref();
    let uplink = desired.uplink();
    for (name, want) in &desired.links {
        let have = actual.links.get(name).filter(|have| {
            (&have.peer_ns, &have.peer, have.mac) == (&want.peer_ns, &want.peer, want.mac)
                && peer_exists(want, peers)
        });
        // The kernel deletes a link's routes with the link or its address, and when the link goes down.
        if name == uplink && have.is_none_or(|have| have.addr != want.addr) {
            gateway = None;
            shared_link = None;
        }
        match have {
            None => ops.push(TaskOp::CreateLink(name.clone(), want.clone())),
            Some(have) => {
                if have.mtu != want.mtu {
                    ops.push(TaskOp::SetMtu(name.clone(), want.clone()));
                }
                if let Some(addr) = want.addr
                    && have.addr != want.addr
                {
                    ops.push(TaskOp::SetAddr(name.clone(), addr));
                }
            }
        }
    }
    if let Some(want) = &desired.shared_link
        && (shared_link != Some(want) || !peers.host.veths.contains_key(&want.host_veth))
    {
        ops.push(TaskOp::ShareLink(want.clone()));
    }
    if let Some(via) = desired.gateway
        && gateway != desired.gateway
    {
        ops.push(TaskOp::SetGateway(uplink, via));
    }
    if let Some(want) = &desired.route_fallback
        && actual.route_fallback != desired.route_fallback
    {
        ops.push(TaskOp::SetRouteFallback(want.clone()));
    }
    ops
}

fn peer_exists(link: &LinkState, peers: &NodeState) -> bool {
    match link.peer_ns {
        PeerNs::Host => peers.host.veths.contains_key(&link.peer),
        PeerNs::Network(vni) => peers
            .networks
            .get(&vni)
            .is_some_and(|network| network.ports.contains_key(&link.peer)),
    }
}

#[cfg(test)]
#[path = "diff_tests.rs"]
mod tests;
