//! A node receives only the tasks assigned to it, their networks, the current endpoints on these, and the secrets and
//! configs that the tasks use. The sum of all changes sent equals a full message.

use super::{Exception, Excused, Invariant};
use crate::observation::Observation;
use agent::decisions::Desired;
use api::convert;
use api::model::{NodeId, TaskId};
use bytes::Bytes;
use planner::dispatch::core::Core;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub struct State;

/// Returns true if the sum of some changes equals a full message. The parts that the node itself reports don't count.
pub fn agrees(sum: &Desired, full: &Desired, excused: &mut Excused) -> bool {
    let [mut sum, full] = [sum, full].map(|desired| {
        let mut desired = desired.clone();
        desired.revision = 0;
        for task in desired.tasks.values_mut().filter_map(|it| it.task.as_mut()) {
            (task.status, task.meta) = (None, None);
        }
        desired
    });
    if sum == full {
        return true;
    }
    for (id, own) in &mut sum.tasks {
        let Some(due) = full.tasks.get(id) else {
            return false;
        };
        // A full message has no stack for tasks of a removed service, which only have to end.
        own.stack.take_if(|_| due.stack.is_none());
        // These matter only at a task's start, so their changes are not sent.
        (own.is_awaited, own.has_dependencies) = (due.is_awaited, due.has_dependencies);
        own.is_on_trial = due.is_on_trial;
        own.earlier_images.clone_from(&due.earlier_images);
        own.may_add_init = due.may_add_init;
        own.awaited_routes.clone_from(&due.awaited_routes);
        // The first release of a stack and the stack's removal change these names without a change of the service.
        if let (Some(own), Some(due)) = (&mut own.listing, &due.listing)
            && own.compose.is_some() != due.compose.is_some()
        {
            own.compose.clone_from(&due.compose);
        }
        // This one is sent with the change that ends the task.
        own.keeps_logs = due.keeps_logs;
    }
    excused.by(Exception::DetailsAreSentLater, sum == full)
}

impl Invariant for State {
    fn name(&self) -> &'static str {
        "nodes receive only their own"
    }

    fn observe(
        &mut self,
        observation: &Observation<'_>,
        _: u64,
        _: bool,
        excused: &mut Excused,
    ) -> Result<(), String> {
        let Observation::Sent {
            node,
            sent,
            contents,
            state,
            applied,
            whole,
        } = observation
        else {
            return Ok(());
        };
        only_its_own(*node, sent, state, *whole)?;
        secrets(*node, contents, state, *whole)?;
        if !whole {
            return Ok(());
        }
        let mut full = Desired::default();
        full.apply(Core::default().open(state, *node));
        if !agrees(sent, &full, excused) {
            return Err(format!(
                "the assignments sent to node {node} up to revision {applied} differ from a full message in {}",
                difference(sent, &full)
            ));
        }
        Ok(())
    }
}

fn only_its_own(
    node: NodeId,
    sent: &Desired,
    state: &api::state::State,
    whole: bool,
) -> Result<(), String> {
    let mut networks = BTreeSet::new();
    for id in sent.tasks.keys() {
        let id = convert::task_id(id).map_err(|e| e.to_string())?;
        let task = state.tasks().get(&id);
        let Some(task) = task.filter(|task| task.node == Some(node)) else {
            return Err(format!(
                "node {node} has task {id}, which is not assigned to it"
            ));
        };
        networks.extend(
            task.addresses
                .iter()
                .map(|held| convert::id_bytes(held.network.0)),
        );
    }
    if let Some(id) = sent.networks.keys().find(|id| !networks.contains(*id)) {
        return Err(format!(
            "node {node} has network {id:x?}, but no task on it"
        ));
    }
    for (network, task) in sent.endpoints.keys() {
        let id: TaskId = convert::task_id(task).map_err(|e| e.to_string())?;
        let this = state.tasks().get(&id).is_some_and(|task| {
            let on = |held: &api::model::TaskAddress| convert::id_bytes(held.network.0) == *network;
            !task.status.state.is_ended() && task.addresses.iter().any(on)
        });
        if whole && !this {
            return Err(format!(
                "node {node} has an endpoint of task {id}, which has ended or left the network"
            ));
        }
    }
    Ok(())
}

/// Checks that a node has the secrets and configs of its tasks, and no others.
fn secrets(
    node: NodeId,
    contents: &BTreeSet<Bytes>,
    state: &api::state::State,
    whole: bool,
) -> Result<(), String> {
    let mut used = BTreeSet::new();
    for task in state.tasks_of_node(node) {
        if !task.status.state.is_ended()
            && let Some(template) = state.template(task)
        {
            used.extend(
                template
                    .payloads
                    .iter()
                    .map(|file| convert::id_bytes(file.payload.0)),
            );
        }
    }
    if let Some(id) = contents.difference(&used).next() {
        return Err(format!(
            "node {node} has secret or config {id:x?}, which none of its tasks uses"
        ));
    }
    match used.difference(contents).next() {
        Some(id) if whole => Err(format!("node {node} lacks secret or config {id:x?}")),
        _ => Ok(()),
    }
}

fn difference(sent: &Desired, full: &Desired) -> &'static str {
    if sent.tasks.len() != full.tasks.len() {
        "the tasks"
    } else if sent.networks != full.networks {
        "the networks"
    } else if sent.endpoints != full.endpoints {
        "the endpoints"
    } else if sent.services != full.services {
        "the services"
    } else {
        "the details of tasks"
    }
}
