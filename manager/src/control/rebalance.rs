//! The call that plans or starts a rebalance.

use super::{Change, Control};
use api::model::{Command, LEVEL_0_2, NodeId, Timestamp};
use api::proto::{PlannedMove, RebalanceReply, RebalanceRequest};
use api::state::State;
use planner::lookup;
use planner::refusal::Refusal;
use scheduler::rebalance::{self, Pinned};
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

pub async fn rebalance(
    control: &Control,
    request: RebalanceRequest,
) -> Result<RebalanceReply, Status> {
    control.change(|state, at| plan(state, &request, at)).await
}

fn plan(
    state: &State,
    request: &RebalanceRequest,
    at: Timestamp,
) -> Result<Change<RebalanceReply>, Refusal> {
    if state.level() < LEVEL_0_2 {
        return Err(Refusal::first(
            "a manager of an earlier version can't continue a rebalance; upgrade clusterd on all managers",
        ));
    }
    let mut named = BTreeSet::new();
    for text in &request.services {
        named.insert(lookup::service(state, text)?.id);
    }
    let plan = rebalance::plan(state, |service| {
        named.is_empty() || named.contains(&service.id)
    });
    let hostname = |id: Option<NodeId>| {
        let node = id.and_then(|id| state.nodes().get(&id));
        node.map(|node| lookup::name(node)).unwrap_or_default()
    };
    let mut moves = Vec::new();
    for (service, steps) in &plan.moves {
        moves.extend(steps.iter().map(|step| PlannedMove {
            service: service.spec.name.clone(),
            slot: step.slot,
            from: hostname(state.tasks().get(&step.task).and_then(|task| task.node)),
            to: hostname(Some(step.node)),
        }));
    }
    moves.sort_by(|a, b| (&a.service, a.slot).cmp(&(&b.service, b.slot)));
    let mut pinned: BTreeMap<Pinned, BTreeSet<&str>> = BTreeMap::new();
    for (service, reason) in &plan.pinned {
        pinned
            .entry(*reason)
            .or_default()
            .insert(&service.spec.name);
    }
    let notes = pinned.into_iter().map(|(reason, names)| {
        let why = match reason {
            Pinned::Data => &format!(
                "their volumes or folders are on their nodes; see {}",
                Command::any_volume_move()
            ),
            Pinned::Companion => "they share a network namespace with another service",
            Pinned::Updating => "they are starting, or an update or a rebalance is in progress",
        };
        format!("tasks of {} stay: {why}", Vec::from_iter(names).join(", "))
    });
    Ok(Change {
        ops: if request.dry_run {
            Vec::new()
        } else {
            plan.ops(at)
        },
        answer: RebalanceReply {
            moves,
            notes: notes.collect(),
        },
    })
}
