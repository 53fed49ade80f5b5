//! Effect of each change on a remembered state.

use super::{
    diff::{NetworkOp, Op, TaskOp},
    state::{NetworkState, NodeState, PeerNs, TaskNetState},
    vips::VipTable,
};
use crate::TaskId;
use std::sync::Arc;

/// Applies `op` to `state`. The reconciler records successful changes with it, and tests use it to check
/// [`diff`](super::diff()).
pub fn apply(op: &Op, state: &mut NodeState) {
    match op {
        Op::CreateGateway(addr) => {
            state.host.gateway = Some(*addr);
        }
        Op::RouteVeth(name, addr) => {
            state.host.veths.insert(name.clone(), Some(*addr));
        }
        Op::DeleteVeth(name) => {
            state.host.veths.remove(name);
        }
        Op::ResetTable(rules) => state.host.rules = Some(rules.clone()),
        Op::ChangeTable { add, del } => {
            let rules = state.host.rules.get_or_insert_default();
            rules.ports.retain(|key, _| !del.ports.contains_key(key));
            rules.ports.extend(&add.ports);
            rules.internal.retain(|veth| !del.internal.contains(veth));
            rules.internal.extend(add.internal.iter().cloned());
            rules.vxlan_ports = &(&rules.vxlan_ports - &del.vxlan_ports) | &add.vxlan_ports;
            rules.members = &(&rules.members - &del.members) | &add.members;
        }
        Op::CreateNetwork(vni) => {
            state.networks.insert(*vni, NetworkState::default());
        }
        Op::Network(vni, op) => {
            apply_network(op, state.networks.entry(*vni).or_default());
        }
        Op::RemoveNetwork(vni) => {
            state.networks.remove(vni);
        }
        Op::CreateTask(id) => {
            state.tasks.insert(id.clone(), TaskNetState::default());
        }
        Op::Task(id, op) => apply_task(id, op, state),
        Op::RemoveTask(id) => {
            state.tasks.remove(id);
        }
    }
}

fn apply_network(op: &NetworkOp, network: &mut NetworkState) {
    match op {
        NetworkOp::CreateBridge => network.bridge = true,
        NetworkOp::CreateVxlan(vxlan) => {
            network.vxlan = Some((*vxlan, true));
            network.fdb.clear();
            network.neigh.clear();
        }
        NetworkOp::DeleteVxlan => {
            network.vxlan = None;
            network.fdb.clear();
            network.neigh.clear();
        }
        NetworkOp::JoinVxlan => {
            if let Some((_, joined)) = &mut network.vxlan {
                *joined = true;
            }
        }
        NetworkOp::JoinPort(name) => {
            network.ports.insert(name.clone(), true);
        }
        NetworkOp::DeletePort(name) => {
            network.ports.remove(name);
        }
        NetworkOp::SetFdb(mac, node) => {
            network.fdb.insert(*mac, *node);
        }
        NetworkOp::DeleteFdb(mac, _) => {
            network.fdb.remove(mac);
        }
        NetworkOp::SetNeigh(addr, mac) => {
            network.neigh.insert(*addr, *mac);
        }
        NetworkOp::DeleteNeigh(addr) => {
            network.neigh.remove(addr);
        }
    }
}

fn apply_task(id: &TaskId, op: &TaskOp, state: &mut NodeState) {
    let task = state.tasks.entry(id.clone()).or_default();
    match op {
        TaskOp::CreateLink(name, link) => {
            task.links.insert(name.clone(), link.clone());
            match link.peer_ns {
                PeerNs::Host => {
                    let addr = link.addr.map(|net| net.addr());
                    state.host.veths.insert(link.peer.clone(), addr);
                }
                PeerNs::Network(vni) => {
                    let network = state.networks.entry(vni).or_default();
                    network.ports.insert(link.peer.clone(), true);
                }
            }
        }
        TaskOp::SetAddr(name, addr) => {
            if let Some(link) = task.links.get_mut(name) {
                link.addr = Some(*addr);
            }
        }
        TaskOp::SetMtu(name, wanted) => {
            if let Some(link) = task.links.get_mut(name) {
                link.mtu = wanted.mtu;
            }
        }
        TaskOp::ShareLink(shared) => {
            task.shared_link = Some(shared.clone());
            state
                .host
                .veths
                .insert(shared.host_veth.clone(), Some(shared.outer));
        }
        TaskOp::SetGateway(_, via) => task.gateway = Some(*via),
        TaskOp::SetRouteFallback(fallback) => task.route_fallback = Some(fallback.clone()),
        TaskOp::Vips(change) => {
            task.ipv6 = change.ipv6;
            let table = Arc::make_mut(task.vips.get_or_insert_default());
            if change.reset {
                *table = VipTable::new();
            }
            table.retain(|vip, _| !change.del.contains(vip));
            table.extend(change.set.clone());
        }
    }
}
