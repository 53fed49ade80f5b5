//! Keeps track of published ports. Each port of a node has one holder at a time.

use api::model::{NodeId, Protocol, PublishedPort, TaskId};
use api::state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The published ports of all nodes, as of now in the pass.
pub(crate) struct Ports<'a> {
    state: &'a State,
    /// Service and slot that took a port in this pass.
    taken: BTreeMap<(NodeId, Protocol, u16), (Arc<str>, u32)>,
}

impl<'a> Ports<'a> {
    pub fn new(state: &'a State) -> Self {
        Self {
            state,
            taken: BTreeMap::new(),
        }
    }

    /// Returns true if no task holds any of the ports on a node, apart from holders for which `ends` is true.
    pub fn are_free(
        &self,
        node: NodeId,
        ports: &[PublishedPort],
        ends: impl Fn(TaskId) -> bool,
    ) -> bool {
        #[cfg(feature = "sabotage")]
        if api::sabotage::has(api::sabotage::Bug::CapacityExceeded) {
            return true;
        }
        ports.iter().all(|port| {
            self.state
                .port_holder(node, port.protocol, port.published)
                .is_none_or(&ends)
                && !self
                    .taken
                    .contains_key(&(node, port.protocol, port.published))
        })
    }

    /// Returns the first of the ports that is taken on a node, and the name of the task that holds it.
    pub fn taken(
        &self,
        node: NodeId,
        ports: &[PublishedPort],
        ends: impl Fn(TaskId) -> bool,
    ) -> Option<(PublishedPort, String)> {
        ports.iter().find_map(|port| {
            let holder = self.state.port_holder(node, port.protocol, port.published);
            let holder = match holder.filter(|id| !ends(*id)) {
                Some(id) => self
                    .state
                    .tasks()
                    .get(&id)
                    .map_or_else(|| id.to_string(), |t| t.name()),
                None => {
                    let (service, slot) = self.taken.get(&(node, port.protocol, port.published))?;
                    format!("{service}.{slot}")
                }
            };
            Some((*port, holder))
        })
    }

    /// Takes ports of a node for a service's slot.
    pub fn take(&mut self, node: NodeId, ports: &[PublishedPort], service: &Arc<str>, slot: u32) {
        self.taken.extend(
            ports
                .iter()
                .map(|p| ((node, p.protocol, p.published), (service.clone(), slot))),
        );
    }
}
