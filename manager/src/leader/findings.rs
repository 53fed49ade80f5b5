//! The cluster's findings: gathers what the leader knows, and applies all rules that need no call to a node.

use super::Leader;
use crate::backup;
use api::convert;
use api::findings::{of_status, settle};
use api::model::{Finding, NodeState};
use api::proto::{ClusterStatus, HealthReply, ManagerStatus};
use api::state::State;
use planner::findings::troubles::troubles;
use planner::findings::{causes, data_path, of_workloads};
use raft_store::ManagerState;
use rpc::now;
use tonic::Status;

/// Number of tasks above which the rules run as blocking work.
const FEW_TASKS: usize = 2_000;

/// Returns the findings of all stacks: the gravest first, each key once, and limited in number.
///
/// # Errors
/// Without a quorum.
pub(crate) async fn current(leader: &Leader) -> Result<Vec<Finding>, Status> {
    leader
        .read(|state| linked(state, gather(leader, state)))
        .await
}

/// Returns all findings, with the managers as Raft reaches them.
pub fn gather(leader: &Leader, state: &State) -> Vec<Finding> {
    let local = &leader.local;
    let managers = local.handle.managers().into_iter().map(|known| {
        let is_own = known.peer.node_id == local.id;
        let health = is_own.then(|| Ok(crate::raft_rpc::health(&local.handle, &local.boot_id)));
        manager(state, known, health)
    });
    all(leader, state, &facts(leader, state, managers.collect()))
}

/// Returns a manager's row. `health` is its answer or the reason for none, if it was asked.
pub fn manager(
    state: &State,
    known: ManagerState,
    health: Option<Result<HealthReply, String>>,
) -> ManagerStatus {
    let id = known.peer.node_id;
    let node = state.nodes().get(&id);
    let hostname = node.map(|node| node.description.hostname.clone());
    let (health, trouble) = match health.transpose() {
        Ok(health) => (health, String::new()),
        Err(trouble) => (None, trouble),
    };
    ManagerStatus {
        node_id: convert::id_bytes(id.0),
        hostname: hostname.unwrap_or_default(),
        addr: known.peer.addr,
        leader: known.leader,
        voter: known.voter,
        reachable: known.reachable,
        lag: known.lag,
        health,
        trouble,
    }
}

/// Returns the parts of the status that [`of_status`] reads, with all nodes that have a problem.
pub fn facts(leader: &Leader, state: &State, managers: Vec<ManagerStatus>) -> ClusterStatus {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let clocks = leader.overview.wrong_clocks();
    let nodes = state.nodes().values();
    let ready = nodes.filter(|node| node.status.state == NodeState::Ready);
    ClusterStatus {
        managers,
        nodes_ready: count(ready.count()),
        troubles: troubles(state, &clocks),
        wrong_clocks: count(clocks.len()),
        backups: Some(backup::show(state)),
        ..ClusterStatus::default()
    }
}

/// Applies all rules. `facts` is the result of [`facts`].
pub fn all(leader: &Leader, state: &State, facts: &ClusterStatus) -> Vec<Finding> {
    let now = now();
    let mut found = of_status(facts, now);
    found.extend(data_path::findings(state, &leader.overview.session_ages()));
    let twin_of = |node| leader.overview.twin(node, std::time::Instant::now());
    found.extend(planner::findings::nodes::of_reports(state, twin_of));
    let standbys = leader.standbys.results().clone();
    found.extend(of_workloads(&standbys, state, now));
    found
}

pub fn linked(state: &State, mut found: Vec<Finding>) -> Vec<Finding> {
    found.retain(|found| !planner::findings::rehearsals::is_of_copy(state, found));
    let mut found = settle(found);
    causes::link(state, &mut found);
    planner::findings::recovery::advise(state, &mut found, now());
    found
}

/// Runs work that takes time in proportion to the state's tasks.
pub fn sized<T>(state: &State, work: impl FnOnce() -> T) -> T {
    match state.tasks().len() {
        ..=FEW_TASKS => work(),
        _ => rpc::blocking(work),
    }
}
