//! Status of the cluster, and its join tokens.

mod data_path;

use super::{Change, Control, lookup, managers, shortage};
use crate::ca::{Tokens, new_secret};
use crate::refusal::Refusal;
use api::convert;
use api::model::{Node, NodeId, NodeState};
use api::proto::{
    ClusterSpec, ClusterStatus, GetJoinTokensRequest, GetStatusRequest, JoinTokens, ManagerStatus,
    NodeTrouble,
};
use api::state::{Op, State};
use ipnet::Ipv4Net;
use rpc::now;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::Status;

/// Maximum number of nodes, and of services, that the status names.
const TROUBLES: usize = 20;

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

pub async fn get(control: &Control, _: GetStatusRequest) -> Result<ClusterStatus, Status> {
    let clocks = control.overview.wrong_clocks();
    let sessions = control.overview.session_ages();
    let read = |state: &State| ClusterStatus {
        data_path_warnings: data_path::warnings(state, &sessions),
        ..summary(state, &clocks)
    };
    let mut status = control.read(read).await?;
    let state = control.local.handle.read(State::clone);
    let standbys = super::standby::notes::of_status(&control.standbys, &state, now());
    status.data_warnings.splice(..0, standbys);
    status.stale = control.stale;
    status.answered_by = convert::id_bytes(control.local.id.0);
    for (manager, health) in managers::ask(control).await {
        let id = manager.peer.node_id;
        let hostname = control
            .local
            .handle
            .read(|state| {
                state
                    .nodes()
                    .get(&id)
                    .map(|node| node.description.hostname.clone())
            })
            .unwrap_or_default();
        let trouble = health.as_ref().err().cloned().unwrap_or_default();
        status.managers.push(ManagerStatus {
            node_id: convert::id_bytes(id.0),
            hostname,
            addr: manager.peer.addr,
            leader: manager.leader,
            voter: manager.voter,
            reachable: manager.reachable,
            lag: manager.lag,
            health: health.ok(),
            trouble,
        });
    }
    Ok(status)
}

/// Returns the first nodes that aren't ready, then those with wrong clocks and with other problems. `clocks` has the
/// milliseconds they are ahead.
fn troubles(state: &State, clocks: &BTreeMap<NodeId, i64>) -> Vec<NodeTrouble> {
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
        .take(TROUBLES)
        .map(|node| NodeTrouble {
            node_id: convert::id_bytes(node.id.0),
            hostname: node.description.hostname.clone(),
            addr: node.addr.to_string(),
            status: (!is_ready(node)).then(|| (&node.status).into()),
            clock_ahead_ms: clocks.get(&node.id).copied().unwrap_or_default(),
            low_disk_bytes: node.description.low_disk_bytes.filter(|_| is_ready(node)),
            taken_ports: node
                .description
                .taken_ports
                .iter()
                .map(Into::into)
                .collect(),
            network_problems: node.description.network_problems.clone(),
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

/// Returns the ready nodes whose disk is almost full.
fn low_disks(state: &State) -> impl Iterator<Item = &Arc<Node>> {
    let nodes = state.nodes().values();
    nodes.filter(|node| {
        node.status.state == NodeState::Ready && node.description.low_disk_bytes.is_some()
    })
}

fn summary(state: &State, clocks: &BTreeMap<NodeId, i64>) -> ClusterStatus {
    let services = state.services().values();
    let wanted = services.map(|service| state.desired_tasks(service));
    let running = shortage::running(state);
    let short = shortage::short(state, &running, now(), TROUBLES);
    let ready = state
        .nodes()
        .values()
        .filter(|node| node.status.state == NodeState::Ready);
    ClusterStatus {
        cluster_id: state
            .cluster()
            .map(|c| convert::id_bytes(c.id.0))
            .unwrap_or_default(),
        managers: Vec::new(),
        revision: state.revision(),
        nodes: count(state.nodes().len()),
        nodes_ready: count(ready.count()),
        services: count(lookup::services(state).count()),
        tasks_running: running.values().fold(0, |sum, n| sum.saturating_add(*n)),
        tasks_wanted: wanted.fold(0, u32::saturating_add),
        spec: state.cluster().map(|c| ClusterSpec::from(&c.spec)),
        backups: Some(super::backups::show(state)),
        troubles: troubles(state, clocks),
        wrong_clocks: count(clocks.len()),
        low_disks: count(low_disks(state).count()),
        services_short: short.named,
        services_short_count: count(short.count),
        tasks_completed: short.completed,
        data_warnings: [
            super::repositories::health::warnings(state, rpc::now()),
            super::volumes::notes::of_status(state),
        ]
        .concat(),
        job_warnings: super::jobs::warnings(state, now()),
        level: state.level(),
        ..ClusterStatus::default()
    }
}

pub async fn join_tokens(
    control: &Control,
    request: GetJoinTokensRequest,
) -> Result<JoinTokens, Status> {
    control
        .change(|state, _| {
            let cluster = state
                .cluster()
                .ok_or_else(|| Refusal::not_found("there is no cluster yet"))?;
            let mut changed = (**cluster).clone();
            if request.rotate_worker {
                changed.tokens.worker = new_secret();
            }
            if request.rotate_manager {
                changed.tokens.manager = new_secret();
            }
            let tokens = Tokens::of(&changed).map_err(|e| Refusal::first(e.to_string()))?;
            let answer = JoinTokens {
                worker: tokens.worker.to_string(),
                manager: tokens.manager.to_string(),
                addr: control.local.addr.clone(),
            };
            let ops = if changed == **cluster {
                Vec::new()
            } else {
                vec![Op::UpdateCluster {
                    at_revision: cluster.meta.revision,
                    cluster: Box::new(changed),
                }]
            };
            Ok(Change { ops, answer })
        })
        .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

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
