//! Facts about the nodes that have a problem, from which `api::findings` makes findings.

use api::convert;
use api::model::{Node, NodeId, NodeState, NodeStatus};
use api::proto::NodeTrouble;
use api::state::State;
use api::wire::Marked;
use ipnet::Ipv4Net;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns the nodes that aren't ready, then those with wrong clocks and with other problems. `clocks` has the
/// milliseconds they are ahead.
pub fn troubles(state: &State, clocks: &BTreeMap<NodeId, i64>) -> Vec<NodeTrouble> {
    let is_ready = |node: &Node| node.status.state == NodeState::Ready;
    let not_ready = state.nodes().values().filter(|node| !is_ready(node));
    let wrong = clocks.keys().filter_map(|id| state.nodes().get(id));
    let clashing = clashing_routes(state);
    let clashes = |node: &Node| {
        let routes = node.description.routes.iter();
        let clashes = routes.filter_map(|route| clashing.get(route).cloned());
        clashes.collect::<Vec<String>>()
    };
    let has_others = |node: &&Arc<Node>| {
        let known = &node.description;
        let is_affected = !known.taken_ports.is_empty()
            || !known.network_problems.is_empty()
            || known.low_disk_bytes.is_some()
            || known
                .routes
                .iter()
                .any(|route| clashing.contains_key(route));
        is_affected && is_ready(node) && !clocks.contains_key(&node.id)
    };
    let others = state.nodes().values().filter(has_others);
    not_ready
        .chain(wrong.filter(|node| is_ready(node)))
        .chain(others)
        .map(|node| NodeTrouble {
            node_id: convert::id_bytes(node.id.0),
            hostname: node.description.hostname.clone(),
            addr: node.addr.to_string(),
            status: (!is_ready(node)).then(|| (&status(node)).into()),
            clock_ahead_ms: clocks.get(&node.id).copied().unwrap_or_default(),
            low_disk_bytes: node.description.low_disk_bytes.filter(|_| is_ready(node)),
            taken_ports: node
                .description
                .taken_ports
                .iter()
                .map(Into::into)
                .collect(),
            network_problems: node.description.network_problems.wire_text(),
            network_problems_marks: node.description.network_problems.wire_marks(),
            route_clashes: clashes(node),
        })
        .collect()
}

/// Returns the routes of nodes that overlap a network, with a description of the overlap.
fn clashing_routes(state: &State) -> BTreeMap<Ipv4Net, String> {
    let nodes = state.nodes().values();
    let routes: BTreeSet<Ipv4Net> = nodes
        .flat_map(|node| &node.description.routes)
        .copied()
        .collect();
    let mut clashing = BTreeMap::new();
    for route in routes {
        let mut networks = state.networks().values();
        let overlaps = |net: Ipv4Net| net.contains(&route) || route.contains(&net);
        if let Some(network) = networks.find(|network| overlaps(network.subnet)) {
            let text = format!(
                "network {} ({}) and its route {route}",
                network.spec.name, network.subnet
            );
            clashing.insert(route, text);
        }
    }
    clashing
}

/// Returns a node's status. That of a node which has never connected dates from its join.
fn status(node: &Node) -> NodeStatus {
    NodeStatus {
        since: node.status.since.max(node.meta.created_at),
        ..node.status.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;
    use api::state::Op;

    #[test]
    fn a_network_that_overlaps_a_route_is_named_with_the_node() {
        let mut state = testing::cluster_state();
        let mut node = testing::node(1, "node1");
        node.status.state = NodeState::Ready;
        node.description.routes = vec![
            "192.168.0.0/16".parse().unwrap(),
            "10.1.0.0/16".parse().unwrap(),
        ];
        let ops = vec![
            Op::CreateNode(Box::new(node)),
            Op::CreateNetwork(Box::new(testing::network(1, "shop", None))),
            Op::CreateNetwork(Box::new(testing::network(2, "other", None))),
        ];
        testing::apply(&mut state, ops);
        let named = troubles(&state, &BTreeMap::new());
        let clashes: Vec<&String> = named.iter().flat_map(|node| &node.route_clashes).collect();
        assert_eq!(
            clashes,
            ["network shop (10.1.0.0/24) and its route 10.1.0.0/16"]
        );
    }
}
