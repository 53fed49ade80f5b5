//! Makes the changes that bring the kernel's state to the desired one. Continues past errors: a later resync tries
//! failed changes again.

use super::{
    network_netns::NetworkNs,
    shared_link::remove_port_rules,
    state::State,
    task_netns::{change_task, remove_task_netns, route_host_end, set_route_fallback},
};
use crate::{
    Error, Result, TaskId,
    linux::{
        Ns, Rtnl, blocking, create_bridge, create_gateway, create_vxlan, delete_link, join_bridge,
        merge_segments, read_network, restore_route, set_fdb, set_neigh, set_sysctl,
    },
    plan::{
        self, BRIDGE, GATEWAY_BRIDGE, NetworkOp, NodeState, Op, TaskNetState, TaskOp, VXLAN,
        VipChange,
    },
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Pause after a change of virtual addresses, as a multiple of its duration. Each task that starts anywhere changes all
/// namespaces of its network, so a busy node collects such changes.
const VIP_PAUSE_FACTOR: u32 = 200;
const VIP_PAUSE_MAX: Duration = Duration::from_secs(3);

/// Changes of tasks' virtual addresses.
type VipChanges = Vec<(TaskId, Arc<VipChange>)>;

impl State {
    /// Changes the node from its actual to the desired state. Returns the changes that failed.
    pub async fn apply_diff(&mut self, desired: &NodeState) -> Vec<Error> {
        let mut errors = Vec::new();
        let mut vips = Vec::new();
        // Connections into tasks' namespaces, opened when the first change needs one.
        let mut rtnls = BTreeMap::new();
        for op in plan::diff(desired, &self.actual) {
            let done = match &op {
                Op::Task(id, TaskOp::Vips(change)) => {
                    vips.push((id.clone(), change.clone()));
                    continue;
                }
                Op::Task(id, task_op) => self.task_op(id, task_op, &mut rtnls).await,
                other => self.op(other).await,
            };
            match done {
                Ok(()) => plan::apply(&op, &mut self.actual),
                Err(e) => errors.push(e),
            }
        }
        errors.extend(self.change_vips(vips, desired).await);
        errors
    }

    /// Sets up the networks of one task. The job that attaches the task needs them.
    pub async fn prepare_networks(&mut self, id: &TaskId) {
        let local = self.tasks.get(id).map(|entry| &entry.local);
        let desired = plan::desired(&self.context.params, &self.view, local);
        self.open_networks(&desired).await;
        for op in plan::diff(&desired, &self.actual) {
            let needed = match &op {
                Op::CreateNetwork(_) => true,
                Op::Network(_, op) => matches!(
                    op,
                    NetworkOp::CreateBridge
                        // A VXLAN port with other settings, such as an earlier address of this machine.
                        | NetworkOp::DeleteVxlan
                        | NetworkOp::CreateVxlan(_)
                        | NetworkOp::SetFdb(..)
                        | NetworkOp::SetNeigh(..)
                ),
                _ => false,
            };
            if !needed {
                continue;
            }
            match self.op(&op).await {
                Ok(()) => plan::apply(&op, &mut self.actual),
                // The job then fails with its own error, and the next reconciliation tries again.
                Err(e) => tracing::warn!(error = %e, "preparing a network"),
            }
        }
    }

    /// Opens desired networks that an earlier daemon created, and reads their state.
    pub async fn open_networks(&mut self, desired: &NodeState) {
        for vni in desired.networks.keys() {
            if self.networks.contains_key(vni) {
                continue;
            }
            let path = self.context.network_path(*vni);
            if let Ok(network) = NetworkNs::open(&path)
                && let Ok(state) = read_network(&network.rtnl).await
            {
                self.networks.insert(*vni, Arc::new(network));
                if !self.adoption_finished {
                    self.inherited.networks.insert(*vni, state.clone());
                }
                self.actual.networks.insert(*vni, state);
            }
        }
    }

    async fn op(&mut self, op: &Op) -> Result<()> {
        let context = self.context.clone();
        match op {
            Op::CreateGateway(addr) => {
                create_gateway(&context.rtnl, GATEWAY_BRIDGE, *addr).await?;
                blocking(move || context.forwarding.enable()).await
            }
            Op::RouteVeth(name, addr) => {
                route_host_end(&context, name, *addr).await?;
                let own = plan::gateway_of(context.params.pool);
                restore_route(&context.rtnl, name, own, *addr).await
            }
            Op::DeleteVeth(name) => delete_link(&context.rtnl, name).await,
            Op::ResetTable(rules) => {
                let rules = rules.clone();
                self.with_table(move |table| table.reset(&rules)).await
            }
            Op::ChangeTable { add, del } => {
                let (add, del) = (add.clone(), del.clone());
                self.with_table(move |table| table.change(&add, &del)).await
            }
            Op::CreateNetwork(vni) => {
                let path = context.network_path(*vni);
                let network = NetworkNs::create(&path)?;
                self.networks.insert(*vni, Arc::new(network));
                Ok(())
            }
            Op::Network(vni, op) => self.network_op(*vni, op).await,
            Op::RemoveNetwork(vni) => self.remove_network(*vni).await,
            Op::RemoveTask(id) => self.remove_task(id).await,
            // Jobs create tasks' namespaces; `change_vips` and `task_op` change them.
            Op::CreateTask(_) | Op::Task(..) => Ok(()),
        }
    }

    async fn network_op(&self, vni: u32, op: &NetworkOp) -> Result<()> {
        let Some(network) = self.networks.get(&vni) else {
            return Err(Error::not_found(format!("the namespace of vni {vni}")));
        };
        let rtnl = &network.rtnl;
        match op {
            NetworkOp::CreateBridge => create_bridge(rtnl).await,
            NetworkOp::CreateVxlan(vxlan) if self.context.params.is_encrypted(vxlan) => {
                create_vxlan(self.encryption.underlay()?, rtnl, &network.ns, vxlan).await?;
                if let Err(error) = merge_segments(&network.ns, VXLAN) {
                    tracing::warn!(vni, %error, "the encrypted network works, but more slowly");
                }
                Ok(())
            }
            NetworkOp::CreateVxlan(vxlan) => {
                create_vxlan(&self.context.rtnl, rtnl, &network.ns, vxlan).await
            }
            NetworkOp::DeleteVxlan => delete_link(rtnl, VXLAN).await,
            NetworkOp::JoinVxlan => join_bridge(rtnl, VXLAN, BRIDGE).await,
            NetworkOp::JoinPort(name) => join_bridge(rtnl, name, BRIDGE).await,
            NetworkOp::DeletePort(name) => delete_link(rtnl, name).await,
            NetworkOp::SetFdb(mac, node) => set_fdb(rtnl, VXLAN, *mac, *node, true).await,
            NetworkOp::DeleteFdb(mac, node) => set_fdb(rtnl, VXLAN, *mac, *node, false).await,
            NetworkOp::SetNeigh(addr, mac) => {
                let set = set_neigh(rtnl, VXLAN, *addr, Some(*mac)).await;
                if set.is_ok() || addr.is_ipv4() {
                    return set;
                }
                // The first neighbour of IPv6. The port needs no address for it.
                network.ns.run(|| {
                    set_sysctl(&format!("ipv6/conf/{VXLAN}/addr_gen_mode"), "1");
                    set_sysctl(&format!("ipv6/conf/{VXLAN}/disable_ipv6"), "0");
                    Ok(())
                })?;
                set_neigh(rtnl, VXLAN, *addr, Some(*mac)).await
            }
            NetworkOp::DeleteNeigh(addr) => set_neigh(rtnl, VXLAN, *addr, None).await,
        }
    }

    async fn task_op(
        &self,
        id: &TaskId,
        op: &TaskOp,
        rtnls: &mut BTreeMap<TaskId, Rtnl>,
    ) -> Result<()> {
        let not_found = || Error::not_found(format!("the namespace of task {id}"));
        let entry = self.tasks.get(id).ok_or_else(not_found)?;
        if let TaskOp::SetRouteFallback(fallback) = op {
            return set_route_fallback(entry.nft.as_ref().ok_or_else(not_found)?, fallback);
        }
        let ns = entry.ns.as_ref().ok_or_else(not_found)?;
        if !rtnls.contains_key(id) {
            rtnls.insert(id.clone(), Rtnl::open(ns)?);
        }
        let rtnl = rtnls.get(id).ok_or_else(not_found)?;
        change_task(&self.context, &self.networks, rtnl, ns, op).await
    }

    /// Changes tasks' virtual addresses: one transaction per namespace, all on one blocking thread.
    async fn change_vips(&mut self, changes: VipChanges, desired: &NodeState) -> Vec<Error> {
        let start = Instant::now();
        self.are_vips_behind = !changes.is_empty()
            && start < self.vip_pause_end
            && self.pending.is_empty()
            && changes.iter().all(|(_, it)| it.only_spreads_load());
        if changes.is_empty() || self.are_vips_behind {
            return Vec::new();
        }
        let changes = Vec::from_iter(changes.into_iter().filter_map(|(id, change)| {
            let nft = self.tasks.get_mut(&id)?.nft.take()?;
            Some((id, nft, change))
        }));
        let done = blocking(move || {
            let each = changes.into_iter().map(|(id, mut nft, change)| {
                let done = nft.change_vips(&change);
                (id, nft, done)
            });
            Ok(each.collect::<Vec<_>>())
        })
        .await;
        self.vip_pause_end = start + (start.elapsed() * VIP_PAUSE_FACTOR).min(VIP_PAUSE_MAX);
        let done = match done {
            Ok(done) => done,
            Err(e) => return vec![e],
        };
        let mut errors = Vec::new();
        for (id, nft, done) in done {
            match done {
                Ok(()) => {
                    // Shares the table, so that the next comparison serves all these tasks again.
                    if let Some((have, want)) =
                        self.actual.tasks.get_mut(&id).zip(desired.tasks.get(&id))
                    {
                        (have.vips, have.ipv6) = (want.vips.clone(), want.ipv6);
                    }
                }
                Err(e) => {
                    errors.push(Error::io(format!("setting virtual addresses of task {id}"))(e));
                }
            }
            if let Some(entry) = self.tasks.get_mut(&id) {
                entry.nft = Some(nft);
            }
        }
        errors
    }

    async fn remove_network(&mut self, vni: u32) -> Result<()> {
        let path = self.context.network_path(vni);
        let mut errors = Vec::new();
        // The VXLAN port is deleted first: the VNI is free only without it, and the kernel removes a
        // namespace's links some time after the namespace.
        let open = match self.networks.remove(&vni) {
            Some(network) => Some(network),
            None => NetworkNs::open(&path).ok().map(Arc::new),
        };
        if let Some(network) = open
            && let Err(e) = delete_link(&network.rtnl, VXLAN).await
        {
            errors.push(e);
        }
        if let Err(e) = Ns::unmount(&path) {
            errors.push(e);
        }
        Error::all(errors)
    }

    /// Removes the namespace and links of a task that isn't attached.
    pub async fn remove_task(&mut self, id: &TaskId) -> Result<()> {
        let path = self.context.task_path(id);
        let mut errors = Vec::new();
        self.remove_resolver(id);
        let no_links = TaskNetState::default();
        if let Err(e) = remove_task_netns(&self.context, &path, &no_links, &self.networks).await {
            errors.push(e);
        }
        if let Err(e) = delete_link(&self.context.rtnl, &plan::host_veth(id)).await {
            errors.push(e);
        }
        let port = plan::network_port(id);
        for network in self.networks.values() {
            if self.context.params.kernel.can_share_link {
                errors.extend(remove_port_rules(network, &port).await.err());
            }
            if let Err(e) = delete_link(&network.rtnl, &port).await {
                errors.push(e);
            }
        }
        self.forget_links(id);
        Error::all(errors)
    }
}
