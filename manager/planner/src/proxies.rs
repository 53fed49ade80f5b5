//! Finds the nodes that serve routes.

use api::model::{LEVEL_0_3, Node};
use api::state::State;
use std::sync::Arc;

/// Returns the nodes that serve routes, also those that are down.
pub fn serving_nodes(state: &State) -> Vec<Arc<Node>> {
    let nodes = state.nodes().values();
    nodes
        .filter(|node| scheduler::routes::serves(state, node))
        .cloned()
        .collect()
}

/// Returns the reason why the options of 0.3.0 wouldn't take effect on all nodes that serve routes.
pub fn old_release(state: &State) -> Option<String> {
    if state.level() < LEVEL_0_3 {
        return Some(crate::refusal::OLD_MANAGER.into());
    }
    let nodes = serving_nodes(state);
    let old = nodes
        .iter()
        .find(|node| node.description.feature_level() < LEVEL_0_3)?;
    Some(format!(
        "node {} runs an earlier version, which would ignore this; upgrade clusterd there",
        old.description.hostname
    ))
}
