//! The cluster's volumes during a pass, with the tasks that have a node and have not started yet.

use super::handovers::Handovers;
use crate::companions;
use crate::view::ClusterView;
use crate::volumes::{Data, Demand, Observed, SlotRef, has_data, last_users, note_use, unnamed};
use api::model::{
    ClusterVolume, Node, NodeId, NodeState, Service, ServiceId, Task, TaskId, TaskState, Timestamp,
    VolumeUser, data_title,
};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Time at which a slot has last used its files on a node, and that node.
type LastUse = (Reverse<Timestamp>, u32);

/// Nodes that hold volumes, as of now in the pass.
pub(super) struct Volumes<'a> {
    state: &'a api::state::State,
    pub known: BTreeMap<String, ClusterVolume>,
    pub demand: Demand<'a>,
    /// Services that use the network interfaces of another one, by that one's name. They share its node.
    companions: BTreeMap<&'a str, Vec<&'a Service>>,
    handovers: Handovers<'a>,
    /// Nodes that report files of a slot, such as volumes without a name.
    slots: BTreeMap<(ServiceId, u32), Vec<LastUse>>,
    /// Node on which a user has restored an anonymous volume, by the name of its slot.
    restored: BTreeMap<&'a str, u32>,
}

impl<'a> Volumes<'a> {
    pub fn new(view: &ClusterView<'a>, observed: Observed<'a>) -> Self {
        let state = view.state;
        let mut volumes = Self {
            state,
            known: observed.volumes,
            demand: observed.demand,
            companions: companions::by_host(state),
            handovers: Handovers::none(state),
            slots: BTreeMap::new(),
            restored: BTreeMap::new(),
        };
        for (on, index) in view.nodes.iter().zip(0..) {
            volumes
                .restored
                .extend(unnamed::restored(state, on.node).map(|slot| (slot, index)));
            for kept in unnamed::on_node(state, on.node) {
                let nodes = volumes.slots.entry((kept.service, kept.slot)).or_default();
                nodes.push((Reverse(kept.used_at), index));
            }
        }
        let node_of = |task: &Task| {
            let node = state.nodes().get(&task.node?);
            node.filter(|node| node.status.state != NodeState::Down)
        };
        for service in state.services().values() {
            for task in last_users(state, state.with_data_in_use(service), |task| {
                task.status.state < TaskState::Starting
            }) {
                if let Some((slot, node)) = SlotRef::of_task(state, task).zip(node_of(task)) {
                    volumes.place(slot, node);
                }
            }
        }
        if !volumes.known.is_empty() {
            volumes.handovers = Handovers::new(view, &volumes.demand);
        }
        volumes
    }

    /// Notes that a slot's task has got a node.
    pub fn place(&mut self, slot: SlotRef<'_>, node: &Node) {
        // Never stored, so the task doesn't matter.
        let user = VolumeUser {
            node: Some(node.id),
            task: TaskId(0),
            task_created_at: Timestamp::default(),
            is_retired: false,
        };
        for data in slot.data() {
            note_use(&mut self.known, &data.name, slot.name(), node, user);
        }
    }

    /// Returns the nodes that report files of a slot's earlier tasks, those with the newest files first.
    pub fn nodes_of_slot(&self, service: ServiceId, slot: u32) -> Vec<u32> {
        let nodes = BTreeSet::from_iter(self.slots.get(&(service, slot)).into_iter().flatten());
        nodes.into_iter().map(|(_, node)| *node).collect()
    }

    /// Returns the node on which restored files wait for a slot's next task.
    pub fn restored_for(&self, service: &Service, slot: u32) -> Option<u32> {
        let mut all = self.restored.iter();
        Some(
            *all.find(|(name, _)| {
                api::model::split_slot(name) == (service.spec.name.as_str(), slot)
            })?
            .1,
        )
    }

    /// Returns the services whose data decides on the node of this one: itself and its companions.
    pub fn family(&self, service: &'a Service) -> Vec<&'a Service> {
        let companions = self
            .companions
            .get(service.spec.name.as_str())
            .into_iter()
            .flatten()
            .copied();
        let all = std::iter::once(service).chain(companions);
        all.filter(|service| has_data(&service.spec.template))
            .collect()
    }

    /// Returns the nodes on which a slot can't use its data yet, each with the reason.
    ///
    /// With `outgoing`, the answer is for the time after that task's end.
    pub fn busy_nodes(
        &self,
        family: &[&'a Service],
        slot: u32,
        outgoing: Option<&Task>,
    ) -> Vec<(NodeId, String)> {
        let mut busy = Vec::new();
        for Data { name, .. } in family
            .iter()
            .flat_map(|service| SlotRef::new(service, slot).data())
        {
            if let Some(volume) = self.known.get(&name) {
                let nodes = crate::volumes::restores::busy_nodes(self.state, volume);
                let reason = || {
                    let held = format!("held by the restore of {}", data_title(&name));
                    match volume.restoring().is_none() && volume.awaited_copies().next().is_some() {
                        true => format!("{held} ({})", crate::volumes::resume_cure()),
                        false => held,
                    }
                };
                busy.extend(nodes.map(|node| (node, reason())));
            }
            if let Some(volume) = self
                .known
                .get(&name)
                .filter(|volume| volume.last_move.is_some() || !volume.superseded.is_empty())
            {
                let closed = volume
                    .copies
                    .iter()
                    .filter(|copy| volume.is_closed_on(copy.node));
                busy.extend(closed.map(|copy| (copy.node, format!("moving volume {name}"))));
            }
        }
        for service in family {
            busy.extend(self.handovers.busy_nodes(service, slot, outgoing));
            busy.extend(super::data_files::busy_nodes(self.state, service));
        }
        busy
    }

    /// Returns the nodes with data that some service uses together with that of a slot, directly or through others.
    pub fn near(&self, family: &[&'a Service], slot: u32) -> BTreeSet<NodeId> {
        let (mut open, mut seen, mut nodes) = (family.to_vec(), BTreeSet::new(), BTreeSet::new());
        while let Some(service) = open.pop() {
            for data in SlotRef::new(service, slot)
                .data()
                .filter(|data| seen.insert(data.name.clone()))
            {
                open.extend(self.demand.services(&data.name));
                let copies = self
                    .known
                    .get(&data.name)
                    .into_iter()
                    .flat_map(|volume| &volume.copies);
                nodes.extend(
                    copies
                        .filter(|copy| copy.state.holds_data())
                        .map(|copy| copy.node),
                );
            }
        }
        nodes
    }
}
