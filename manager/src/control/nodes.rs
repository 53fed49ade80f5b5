//! Nodes: list, update, remove.

use super::{Change, Control, managers};
use crate::statuses::propose_status;
use api::model::{Availability, Cluster, Feature, LEVEL_0_2, Node, NodeId, NodeState, Role};
use api::proto::{
    self, ListNodesReply, ListNodesRequest, NodeRow, RemoveNodeReply, RemoveNodeRequest,
    UpdateNodeRequest,
};
use api::state::{Op, State};
use api::{convert, message};
use planner::refusal::Refusal;
use planner::{lookup, validate, volumes};
use raft_store::ManagerState;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use tonic::Status;

pub async fn list(control: &Control, request: ListNodesRequest) -> Result<ListNodesReply, Status> {
    // For a read that isn't stale, a majority has just answered.
    let managers = match control.stale {
        true => managers::ask(control)
            .await
            .into_iter()
            .map(|(one, _)| one)
            .collect(),
        false => control.local.handle.managers(),
    };
    let managers: BTreeMap<NodeId, ManagerState> = managers
        .into_iter()
        .map(|manager| (manager.peer.node_id, manager))
        .collect();
    let rows = control
        .read(|state| {
            let mut chosen = Vec::new();
            if request.nodes.is_empty() {
                chosen.extend(state.nodes().values().cloned());
                chosen.sort_by(|a, b| {
                    (&a.description.hostname, a.id).cmp(&(&b.description.hostname, b.id))
                });
            }
            for text in &request.nodes {
                chosen.push(lookup::node(state, text)?);
            }
            Ok::<_, Refusal>(
                chosen
                    .iter()
                    .map(|node| NodeRow {
                        suspect: control.overview.is_suspect(node.id),
                        twin: control
                            .overview
                            .twin(node.id, Instant::now())
                            .map(|addr| addr.to_string())
                            .unwrap_or_default(),
                        clock_ahead_ms: control.overview.clock_ahead_ms(node.id),
                        ..row(state, node, &managers)
                    })
                    .collect(),
            )
        })
        .await??;
    Ok(ListNodesReply { nodes: rows })
}

fn row(
    state: &State,
    node: &api::model::Node,
    managers: &BTreeMap<NodeId, ManagerState>,
) -> NodeRow {
    let tasks = state
        .tasks_of_node(node.id)
        .filter(|task| !task.status.state.is_ended())
        .count();
    let manager = managers.get(&node.id);
    NodeRow {
        node: Some(node.into()),
        leader: manager.is_some_and(|manager| manager.leader),
        reachable: manager.map_or(node.status.state == NodeState::Ready, |manager| {
            manager.reachable
        }),
        voter: manager.is_some_and(|manager| manager.voter),
        manager: manager.is_some(),
        tasks: u32::try_from(tasks).unwrap_or(u32::MAX),
        ..NodeRow::default()
    }
}

/// Refuses changes of a manager that was given up and whose node exists only until its leases are over.
pub fn check_given_up(state: &State, node: &Node) -> Result<(), Refusal> {
    let is_fenced = |cluster: &Arc<Cluster>| cluster.recovery.fenced.contains(&node.id);
    match state.cluster().is_some_and(is_fenced) {
        true => Err(Refusal::first(format!(
            "node {} can't be changed: {}",
            node.description.hostname, node.status.message
        ))),
        false => Ok(()),
    }
}

/// Returns addresses for DNS in normal form.
fn public_addresses(state: &State, texts: &[String]) -> Result<Vec<String>, Refusal> {
    const ADDRESSES_MAX: usize = 4;
    if Feature::PUBLIC_ADDRESS.is_missing_at(state.level()) {
        return Err(Refusal::first(format!(
            "--public-addr: {}",
            planner::refusal::OLD_MANAGER
        )));
    }
    let read = |text: &String| {
        let address = text
            .trim()
            .parse::<std::net::IpAddr>()
            .ok()
            .map(|it| it.to_canonical());
        let address = address.filter(|it| {
            !it.is_unspecified() && !it.is_multicast() && texts.len() <= ADDRESSES_MAX
        });
        let invalid = || {
            Refusal::invalid(format!(
                "--public-addr {text:?}: give up to {ADDRESSES_MAX} addresses such as 203.0.113.10 or 2001:db8::10"
            ))
        };
        address.map(|it| it.to_string()).ok_or_else(invalid)
    };
    texts.iter().map(read).collect()
}

pub async fn update(control: &Control, request: UpdateNodeRequest) -> Result<proto::Node, Status> {
    let availability = request
        .availability
        .map(|number| {
            convert::enumeration::<proto::Availability>(number).and_then(Availability::try_from)
        })
        .transpose()
        .map_err(Refusal::from)?;
    let id = control
        .change(|state, _| {
            let node = lookup::node(state, &request.node)?;
            check_given_up(state, &node)?;
            let mut spec = node.spec.clone();
            if let Some(availability) = availability {
                spec.availability = availability;
            }
            planner::witness::apply(state, &node, &mut spec, request.witness)?;
            if let Some(name) = &request.name
                && state.level() >= LEVEL_0_2
            {
                validate::node_name(name)?;
                spec.name.clone_from(name);
            }
            if let Some(list) = &request.public_addresses {
                spec.public_addresses = public_addresses(state, &list.values)?;
            }
            for key in &request.labels_removed {
                if spec.labels.remove(key).is_none() {
                    let name = &node.description.hostname;
                    return Err(Refusal::not_found(format!(
                        "node {name} has no label {key:?}"
                    )));
                }
            }
            spec.labels.extend(
                request
                    .labels_set
                    .iter()
                    .map(|(key, value)| (key.clone(), value.clone())),
            );
            let mut problems = validate::Problems::new();
            let what = format!("node {}", node.description.hostname);
            validate::labels(&what, &spec.labels, &mut problems);
            if !request.labels_set.is_empty() && !problems.is_empty() {
                return Err(Refusal::invalid(problems.join("\n")));
            }
            let ops = if spec == node.spec {
                Vec::new()
            } else {
                vec![Op::UpdateNode {
                    id: node.id,
                    spec,
                    at_revision: node.meta.revision,
                }]
            };
            Ok(Change {
                ops,
                answer: node.id,
            })
        })
        .await?;
    control
        .local
        .handle
        .read(|state| {
            state
                .nodes()
                .get(&id)
                .map(|node| proto::Node::from(&**node))
        })
        .ok_or_else(|| Status::not_found("the node was removed meanwhile"))
}

/// Refuses to remove a node that is up, or that may still run exclusive tasks.
fn check_off(state: &State, node: &Node) -> Result<(), Refusal> {
    let name = match node.description.hostname.as_str() {
        "" => node.id.to_string(),
        name => name.to_owned(),
    };
    if node.status.state == NodeState::Ready {
        return Err(Refusal::first(message!(
            "node {name} is ready:";
            "run {command} on it first, or remove it with --force" => leave()
        )));
    }
    let tasks = state.tasks_of_node(node.id);
    let may_still_run = tasks.filter(|task| state.may_still_run(task));
    let names: Vec<_> = may_still_run.map(|task| task.name()).collect();
    if !names.is_empty() {
        return Err(Refusal::first(format!(
            "node {name} is down and may still run {}, which must not run twice: wait until the lease is over, or make sure that the node is off and use --force",
            names.join(", ")
        )));
    }
    Ok(())
}

pub async fn remove(
    control: &Control,
    request: RemoveNodeRequest,
) -> Result<RemoveNodeReply, Status> {
    let node = control
        .read(|state| lookup::node(state, &request.node))
        .await??;
    let name = if node.description.hostname.is_empty() {
        node.id.to_string()
    } else {
        node.description.hostname.clone()
    };
    let managers = control.local.handle.managers();
    let is_manager = managers
        .iter()
        .any(|manager| manager.peer.node_id == node.id);
    let mut others = managers
        .iter()
        .filter(|manager| manager.voter && manager.peer.node_id != node.id);
    if is_manager && others.next().is_none() {
        return Err(Refusal::first(message!(
            "node {name} is the only manager, and the cluster ends without it";
            "to end the cluster, run {command} on it" => leave_force()
        ))
        .into());
    }
    if !request.force {
        control.local.handle.read(|state| check_off(state, &node))?;
        if node.spec.role == Role::Manager && is_manager {
            return Err(Refusal::first(message!(
                "node {name} is a manager that is down, and its vote still counts:";
                "start it again and run {command} on it, or use --force if it is gone for good" => leave();
                "{command} also brings its services back" => machine_replace(&name, "NEW")
            ))
            .into());
        }
    }
    if is_manager {
        if node.id == control.local.id {
            return Err(Refusal::first(message!("node {name} leads the cluster:"; "run {command} on it instead" => leave()))
            .into());
        }
        // A refusal must come before the node loses its vote.
        let removal = |state: &State| control.review(state, vec![Op::RemoveNode(node.id)]);
        if let Some(question) = control.read_own(removal)?.question() {
            return Err(question.into_status());
        }
        control
            .local
            .handle
            .remove_manager(node.id)
            .await
            .map_err(|e| propose_status(e, true))?;
    }
    control
        .change(|state, _| {
            // The node may have been removed or come back meanwhile.
            let known = state.nodes().get(&node.id);
            if let Some(node) = known.filter(|_| !request.force) {
                check_off(state, node)?;
            }
            let ops = known.map(|node| Op::RemoveNode(node.id));
            let mut answer = RemoveNodeReply::default();
            answer.add_remarks(volumes::notes::of_removal(state, node.id));
            Ok(Change {
                ops: ops.into_iter().collect(),
                answer,
            })
        })
        .await
}
