//! The part of the cluster that a strict worker sees: itself, its tasks, and the networks that it can use.
//!
//! Calls read a state that contains nothing else, so lookups and their suggestions reveal no other name.

use super::permission::Permission;
use super::{Control, networks, nodes};
use crate::ReplyStream;
use api::convert;
use api::model::{Network, NodeId};
use api::proto::{ListNetworksReply, ListNetworksRequest, ListNodesReply, ListNodesRequest};
use api::state::{State, Tables};
use planner::lookup;
use planner::lookup::are_workers_strict;
use planner::refusal::denied;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tonic::Status;

impl Control {
    /// Returns the caller if it is a strict worker.
    pub(super) fn strict_worker(&self, state: &State) -> Option<NodeId> {
        self.worker.filter(|_| are_workers_strict(state))
    }

    /// Returns whether the caller may see what is on a node.
    pub(super) fn may_see(&self, node: NodeId) -> bool {
        let strict = self.local.handle.read(|state| self.strict_worker(state));
        strict.is_none_or(|own| own == node)
    }

    /// Returns the caller's part of the state if it is a strict worker.
    async fn strict_view(&self) -> Result<Option<State>, Status> {
        if self.worker.is_none() {
            return Ok(None);
        }
        self.read(|state| Some(view(state, self.strict_worker(state)?)))
            .await
    }
}

/// Returns the state as a strict worker sees it.
pub(super) fn view(state: &State, worker: NodeId) -> State {
    let tasks: Vec<_> = state.tasks_of_node(worker).cloned().collect();
    let services: BTreeMap<_, _> = tasks
        .iter()
        .filter_map(|task| Some((task.service, state.services().get(&task.service)?.clone())))
        .collect();
    let stacks = services
        .values()
        .filter_map(|service| state.stacks().get(service.spec.stack.as_deref()?));
    let templates = tasks.iter().filter_map(|task| {
        let template = state.template(task)?.clone();
        Some((task.service, task.template_revision, template))
    });
    let addresses = tasks.iter().flat_map(|task| &task.addresses);
    let used: BTreeSet<_> = addresses.map(|address| address.network).collect();
    let networks = state
        .networks()
        .values()
        .filter(|network| network.spec.attachable || used.contains(&network.id))
        .map(|network| {
            let mut network = Network::clone(network);
            network.containers.retain(|held| held.node == worker);
            Arc::new(network)
        });
    State::from_tables(Tables {
        revision: state.revision(),
        level: state.level(),
        nodes: state.nodes().get(&worker).cloned().into_iter().collect(),
        networks: networks.collect(),
        stacks: stacks.cloned().collect(),
        templates: templates.collect(),
        services: services.values().cloned().collect(),
        tasks: tasks.clone(),
        ..Tables::default()
    })
}

pub async fn list_nodes(
    control: &Control,
    mut request: ListNodesRequest,
) -> Result<ListNodesReply, Status> {
    let (Some(view), Some(worker)) = (control.strict_view().await?, control.worker) else {
        return nodes::list(control, request).await;
    };
    for text in &request.nodes {
        lookup::node(&view, text)?;
    }
    // Not looked up by id: another node may have that as its host name.
    request.nodes.clear();
    let mut reply = nodes::list(control, request).await?;
    let own = convert::id_bytes(worker.0);
    reply
        .nodes
        .retain(|row| row.node.as_ref().is_some_and(|node| node.id == own));
    Ok(reply)
}

pub async fn list_networks(
    control: &Control,
    request: ListNetworksRequest,
) -> Result<ListNetworksReply, Status> {
    let view = match control.is_limited() {
        true => Some(control.read_visible(State::clone).await?),
        false => control.strict_view().await?,
    };
    let Some(view) = view else {
        return networks::list(control, request).await;
    };
    let mut chosen = Vec::new();
    if request.networks.is_empty() {
        chosen.extend(view.networks().values().cloned());
        chosen.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
    }
    for text in &request.networks {
        chosen.push(lookup::network(&view, text)?);
    }
    let rows = chosen.iter().map(|network| {
        let services: BTreeSet<_> = networks::users(&view, network.id).collect();
        let held = view.addresses(network.id).map_or(0, api::state::Table::len);
        api::proto::NetworkRow {
            network: Some((&**network).into()),
            services: services.into_iter().collect(),
            addresses: u32::try_from(held).unwrap_or(u32::MAX),
        }
    });
    Ok(ListNetworksReply {
        networks: rows.collect(),
    })
}

/// Ends a worker's stream if workers are strict, or once they become so.
pub fn unless_strict<T: Send + 'static>(
    control: &Control,
    replies: ReplyStream<T>,
) -> ReplyStream<T> {
    if control.worker.is_none() {
        return replies;
    }
    let check = |state: &State| match are_workers_strict(state) {
        true => Err(denied(
            "this node is a worker, and sees only its own tasks now (`--workers strict`): run it on a manager",
        )),
        false => Ok(()),
    };
    Permission::watch(control, check).limit(replies)
}

/// Ends a worker's stream once workers become strict. A stream that starts later is limited from its start.
pub fn until_strict<T: Send + 'static>(
    control: &Control,
    replies: ReplyStream<T>,
) -> ReplyStream<T> {
    match control.local.handle.read(are_workers_strict) {
        true => replies,
        false => unless_strict(control, replies),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{network, node, payload, running, service, state_of};
    use api::state::Op;

    #[test]
    fn a_strict_worker_sees_itself_its_tasks_and_attachable_networks() {
        let mut attachable = network(2, "open", None);
        attachable.spec.attachable = true;
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(node(1, "node1"))),
            Op::CreateNode(Box::new(node(2, "node2"))),
            Op::CreateNetwork(Box::new(network(1, "closed", None))),
            Op::CreateNetwork(Box::new(attachable)),
            Op::CreatePayload(Box::new(payload(1, "key"))),
            Op::CreateService(Box::new(service(1, "web"))),
            Op::CreateService(Box::new(service(2, "billing"))),
        ]);
        for (id, service, slot, node) in [(1, 1, 1, 1), (2, 1, 2, 2), (3, 2, 1, 1)] {
            running(&mut state, id, service, slot, node);
        }
        let seen = view(&state, NodeId(2));
        let tasks: Vec<_> = seen.tasks().values().map(|task| task.name()).collect();
        assert_eq!(tasks, ["web.2"]);
        assert!(seen.tasks().values().all(|t| seen.template(t).is_some()));
        let networks: Vec<_> = seen.networks().values().map(|n| &n.spec.name).collect();
        assert_eq!(networks, ["open"]);
        assert_eq!((seen.nodes().len(), seen.payloads().len()), (1, 0));
        let refusal = lookup::service(&seen, "biling").unwrap_err().text;
        assert!(!refusal.contains("billing"), "{refusal}");
    }
}
