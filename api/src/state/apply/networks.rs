//! Operations on networks.

use super::{Outcome, Run, missing, refuse};
use crate::model::{ContainerEndpoint, Network, NetworkId, NodeId, Task, TaskState};
use crate::state::{ErrorKind, Holder};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn create_network(&mut self, mut network: Network) -> Outcome {
        let name = &network.spec.name;
        if self.state.networks.contains_key(&network.id)
            || self.state.network_by_name(name).is_some()
        {
            return refuse(ErrorKind::Taken, format!("network {name} already exists"));
        }
        if network.vni == 0 || network.vni >= 1 << 24 {
            return refuse(
                ErrorKind::Invalid,
                format!("network {name}: {} is not a valid VNI", network.vni),
            );
        }
        if let Some(other) = self.state.vni_holder(network.vni) {
            return refuse(
                ErrorKind::Conflict,
                format!("VNI {} is in use by network {other}", network.vni),
            );
        }
        let overlap = self.state.networks.values().find(|other| {
            other.subnet.contains(&network.subnet) || network.subnet.contains(&other.subnet)
        });
        if let Some(other) = overlap {
            return refuse(
                ErrorKind::Taken,
                format!(
                    "network {name}: subnet {} overlaps with {} of network {}",
                    network.subnet, other.subnet, other.spec.name
                ),
            );
        }
        network.meta = self.new_meta();
        let event = self.state.set_network(network.id, Some(Arc::new(network)));
        self.events.push(event);
        Ok(())
    }

    pub(super) fn set_containers(
        &mut self,
        id: NetworkId,
        node: NodeId,
        containers: Vec<ContainerEndpoint>,
    ) -> Outcome {
        self.node(node)?;
        let old = self.state.networks.get(&id);
        let mut network = Network::clone(old.ok_or_else(|| missing("network", id))?);
        let own = network.containers.iter().filter(|held| held.node == node);
        let released: BTreeSet<_> = own.map(|held| held.addr).collect();
        network.containers.retain(|held| held.node != node);
        let mut ids: BTreeSet<_> = network.guests().map(|held| held.id).collect();
        let mut addrs = BTreeSet::new();
        for new in containers {
            if new.node != node || !ids.insert(new.id) || !addrs.insert(new.addr) {
                return refuse(
                    ErrorKind::Invalid,
                    format!(
                        "container {} is listed twice or belongs to another node",
                        new.id
                    ),
                );
            }
            if !released.contains(&new.addr) {
                self.check_address(id, new.addr, Holder::Container(new.id))?;
            }
            network.containers.push(new);
        }
        let event = self.state.set_network(id, Some(Arc::new(network)));
        self.events.push(event);
        Ok(())
    }

    /// Frees the addresses of a node's containers on all networks.
    pub(super) fn remove_containers(&mut self, node: NodeId) -> Outcome {
        let networks = self.state.networks.values();
        let used =
            networks.filter(|network| network.containers.iter().any(|held| held.node == node));
        let used: Vec<_> = used.map(|network| network.id).collect();
        used.into_iter()
            .try_for_each(|id| self.set_containers(id, node, Vec::new()))
    }

    pub(super) fn remove_network(&mut self, id: NetworkId) -> Outcome {
        let network = self
            .state
            .networks
            .get(&id)
            .cloned()
            .ok_or_else(|| missing("network", id))?;
        let users: Vec<_> = self
            .state
            .services
            .values()
            .filter(|s| s.spec.template.networks.iter().any(|n| n.network == id))
            .map(|s| s.spec.name.as_str())
            .collect();
        if !users.is_empty() {
            return refuse(
                ErrorKind::InUse,
                format!(
                    "network {} is in use by {}; remove these services first",
                    network.spec.name,
                    users.join(", ")
                ),
            );
        }
        // Proxies leave with the network.
        let held = self.state.addresses(id).map_or(0, |held| held.len());
        let ending = held.saturating_sub(network.proxies.len());
        if ending > 0 {
            return refuse(
                ErrorKind::InUse,
                format!(
                    "network {} is still in use by {ending} ending task(s); try again in a moment",
                    network.spec.name
                ),
            );
        }
        // Pending tasks of an earlier template, which may still be assigned to a node.
        let is_waiting = |t: &&Arc<Task>| {
            let template = self.state.template(t);
            t.node.is_none()
                && !t.status.state.is_ended()
                && t.desired <= TaskState::Running
                && template.is_some_and(|v| v.networks.iter().any(|n| n.network == id))
        };
        let waiting = self.state.tasks.values().filter(is_waiting).count();
        if waiting > 0 {
            return refuse(
                ErrorKind::InUse,
                format!(
                    "network {} is in use by {waiting} pending task(s); try again in a moment",
                    network.spec.name
                ),
            );
        }
        let event = self.state.set_network(id, None);
        self.events.push(event);
        Ok(())
    }
}
