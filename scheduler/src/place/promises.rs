//! Room on the nodes that successors count on while their predecessors still run.
//!
//! A prefetch stands for its successor here. Promises keep a second task from being stopped for the same room; they don't keep
//! other new tasks off a node.

use super::resources::Amounts;
use crate::view::{ClusterView, Condition};
use api::model::{Protocol, PublishedPort, Service, Task};
use api::state::State;
use std::collections::BTreeMap;

/// Promises of all nodes, as of now in the pass.
#[derive(Default)]
pub(super) struct Promises {
    /// Resources beyond those that the predecessors on the same node free.
    amounts: BTreeMap<u32, Amounts>,
    /// Name of the task that gets each port.
    ports: BTreeMap<(u32, Protocol, u16), String>,
}

impl Promises {
    pub fn new(view: &ClusterView<'_>) -> Self {
        let mut promises = Self::default();
        for tasks in view.services() {
            let prefetches = tasks
                .tasks
                .iter()
                .filter(|t| t.task.is_prefetch() && t.is_current);
            for prefetch in prefetches.filter(|t| t.condition == Some(Condition::Ready)) {
                let (Some(node), slot) = (prefetch.node, prefetch.task.slot) else {
                    continue;
                };
                let mut others = tasks
                    .tasks
                    .iter()
                    .filter(|t| t.task.slot == slot && t.node == Some(node));
                let outgoing = others.find(|t| t.blocks_slot()).map(|t| t.task);
                promises.add(view.state, tasks.service, slot, node, outgoing);
            }
        }
        promises
    }

    /// Promises a node's room to the next task of a slot. `outgoing` is the slot's task on that node.
    pub fn add(
        &mut self,
        state: &State,
        service: &Service,
        slot: u32,
        node: u32,
        outgoing: Option<&Task>,
    ) {
        let freed = outgoing.map(|task| Amounts::of_task(state, task));
        let more = Amounts::of(&service.spec.template).less(&freed.unwrap_or_default());
        self.amounts.entry(node).or_default().add(&more);
        for port in &service.spec.ports {
            let name = format!("{}.{slot}", service.spec.name);
            self.ports
                .insert((node, port.protocol, port.published), name);
        }
    }

    pub fn amounts(&self, node: u32) -> Amounts {
        self.amounts.get(&node).cloned().unwrap_or_default()
    }

    /// Returns the first of the ports that is promised on a node, and the name of the task that gets it.
    pub fn port(&self, node: u32, ports: &[PublishedPort]) -> Option<(PublishedPort, String)> {
        ports.iter().find_map(|port| {
            Some((
                *port,
                self.ports
                    .get(&(node, port.protocol, port.published))?
                    .clone(),
            ))
        })
    }
}
