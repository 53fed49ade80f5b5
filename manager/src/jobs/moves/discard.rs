//! Deletes the copy that a move has left on a node.

use crate::jobs::standbys;
use crate::leader::{Leader, failed_on};
use api::convert::id_bytes;
use api::model::{CopyId, NodeDescription, NodeId, TaskState};
use api::proto::CopyName;
use api::proto::standby_change::Action;
use api::state::{Lookup, State};
use planner::jobs::Rules;
use planner::jobs::failure::{Cause, Failure, Outcome};
use planner::jobs::moves::Job;
use scheduler::volumes::standby::work::{self, Removal};
use std::time::Duration;

/// Time for which the old copy waits for the tasks to run with the new one.
const START_BOUND: Duration = Duration::from_secs(30);

/// Returns true unless a slot with this volume is about to run.
fn has_started(state: &State, name: &str) -> bool {
    let mut slots = state
        .volumes()
        .get(name)
        .into_iter()
        .flat_map(|it| it.homes());
    slots.all(|(slot, _)| match state.find_task(slot) {
        Lookup::Found(task) => task.is_running() || task.status.state == TaskState::Complete,
        _ => true,
    })
}

pub(super) async fn run(leader: &Leader, name: &str, node: NodeId, id: CopyId) -> Outcome {
    let demotion = |state: &State| work::demotion(state.volumes().get(name)?, node);
    // The standby of an undone promotion may be needed again at once.
    let may_go =
        |state: &State| has_started(state, name) || demotion(state) == Some(Action::Deactivate);
    leader.wait_until(START_BOUND, may_go).await;
    // This manager may have lost the lead during that wait.
    let job = Job::Discard(name.to_owned(), node, id);
    let if_due = |state: &State| {
        let is_due = Job::due(state, rpc::now()).jobs.contains(&job);
        let holder = state.nodes().get(&node).filter(|_| is_due)?;
        Some((holder.clone(), demotion(state)))
    };
    let (holder, demotion) = leader.read(if_due).await?.ok_or_else(Failure::outdated)?;
    if let Some(action) = demotion {
        let removal = Removal {
            name: name.to_owned(),
            node,
            action,
            id: Some(id),
        };
        standbys::calls::change(leader, &holder, removal.request()).await?;
    }
    let request = CopyName {
        name: name.to_owned(),
        id: id_bytes(id.0),
    };
    let discarded = leader.data_client(&holder).discard_copy(request).await;
    discarded.map_err(failed_on(&holder))?;
    // With an earlier report, the copy would be adopted again.
    let is_gone = |it: &NodeDescription| it.volume_reports.get(name).is_none_or(|it| it.id != id);
    match leader.wait_for_report(node, is_gone).await {
        true => Ok(()),
        false => Err(Failure::new(Cause::Other, "its node still reports it")),
    }
}
