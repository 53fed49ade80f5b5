//! Public keys of the nodes' encrypted links, as all nodes receive them. Pure.

use crate::encryption::{is_switching, uses_tunnel};
use api::proto::{NodeKey, NodeKeys};
use api::state::{Event, State};

/// Returns true if an event may change the keys, or whether they are needed.
pub fn concerns(event: &Event) -> bool {
    match event {
        Event::Network(..) | Event::Cluster(..) => true,
        Event::Node(_, old, new) => {
            let key =
                |node: &api::model::Node| (node.addr, node.description.encryption_key.clone());
            old.as_deref().map(key) != new.as_deref().map(key)
        }
        _ => false,
    }
}

/// Returns the keys of all nodes, or none if nothing needs the tunnel.
pub fn table(state: &State) -> NodeKeys {
    let is_needed = uses_tunnel(state) || is_switching(state);
    let nodes = state.nodes().values().filter(|_| is_needed);
    let keys = nodes.filter(|node| !node.description.encryption_key.is_empty());
    NodeKeys {
        keys: keys
            .map(|node| NodeKey {
                node: node.addr.into(),
                key: node.description.encryption_key.clone(),
            })
            .collect(),
    }
}
