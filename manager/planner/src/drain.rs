//! Predicts the effects of draining a node.

use crate::volumes::moves::left_behind;
use api::model::{Availability, CopyState, Message, Node, NodeState, is_folder};
use api::proto::DrainPlan;
use api::state::{Op, State};
use api::wire::Marked;
use scheduler::volumes::observe;

/// Returns the transaction that drains a node.
pub fn ops(node: &Node) -> Vec<Op> {
    let mut spec = node.spec.clone();
    spec.availability = Availability::Drain;
    vec![Op::UpdateNode {
        id: node.id,
        spec,
        at_revision: node.meta.revision,
    }]
}

/// Returns the tasks that would stop or wait, and the volumes that can move first.
pub fn plan(state: &State, node: &Node) -> DrainPlan {
    let observed = observe(state);
    let waits = scheduler::kept_by_drain(state, node);
    let mut plan = DrainPlan {
        waits: waits.wire_text(),
        waits_marks: waits.wire_marks(),
        others: node.description.bin.clone(),
        ..DrainPlan::default()
    };
    let mut stops = Vec::new();
    for stopped in scheduler::stopped_by_drain(state, node) {
        let line = stopped
            .reason
            .after(format_args!("{} will stop: ", stopped.task));
        if stopped.has_folder {
            plan.immovable.push(line.to_string());
        }
        stops.push(line);
    }
    let staying = state
        .tasks_of_node(node.id)
        .filter(|task| task.is_running() && !task.status.slot_data.is_empty());
    let staying = staying.map(|task| Message::from(left_behind(task)));
    for line in staying {
        plan.immovable.push(line.to_string());
        stops.push(line);
    }
    for line in crate::volumes::notes::repositories_on(state, node.id) {
        // While the node is up, its removal needs consent for each repository.
        if node.status.state == NodeState::Down {
            plan.immovable.push(line.to_string());
        }
        stops.push(line);
    }
    plan.stops = stops.wire_text();
    plan.stops_marks = stops.wire_marks();
    for volume in observed
        .volumes
        .values()
        .filter(|volume| !is_folder(&volume.name))
    {
        if let Some(copy) = volume
            .copy_on(node.id)
            .filter(|copy| matches!(copy.state, CopyState::Present | CopyState::Forgotten))
        {
            // The volume of a removed stack would hold the next deploy to this node.
            let is_dormant = observed.demand.services(&volume.name).is_empty()
                && volume.slots_on(node.id).next().is_some();
            let has_slots = observed
                .demand
                .users(volume, copy)
                .iter()
                .any(|service| service.spec.mode.replicas().is_some());
            let list = if is_dormant || has_slots {
                &mut plan.volumes
            } else {
                &mut plan.others
            };
            list.push(volume.name.clone());
        }
    }
    plan
}
