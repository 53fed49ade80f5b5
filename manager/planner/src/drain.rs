//! Predicts the effects of draining a node.

use crate::volumes::moves::left_behind;
use api::model::{Availability, CopyState, Node, is_folder};
use api::proto::DrainPlan;
use api::state::{Op, State};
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
    let mut plan = DrainPlan {
        waits: scheduler::kept_by_drain(state, node),
        others: node.description.bin.clone(),
        ..DrainPlan::default()
    };
    for stopped in scheduler::stopped_by_drain(state, node) {
        let line = format!("{} will stop: {}", stopped.task, stopped.reason);
        if stopped.has_folder {
            plan.immovable.push(line.clone());
        }
        plan.stops.push(line);
    }
    let staying = state
        .tasks_of_node(node.id)
        .filter(|task| task.is_running() && !task.status.slot_data.is_empty());
    let staying = staying.map(|task| left_behind(task));
    for line in staying
        .chain(crate::volumes::notes::repositories_on(state, node.id).map(|note| note.to_string()))
    {
        plan.immovable.push(line.clone());
        plan.stops.push(line);
    }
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
