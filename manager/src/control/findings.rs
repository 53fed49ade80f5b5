//! The cluster's findings: gathers what the leader knows, and applies all rules that need no call to a node.

use super::repositories::health;
use super::{Control, backups, lookup, standby, volumes};
use crate::findings::troubles::troubles;
use crate::findings::volumes::Volumes;
use crate::findings::{causes, data_path, jobs, services};
use api::convert;
use api::findings::{of_status, settle};
use api::model::{Finding, FindingKind, NodeState, Timestamp};
use api::proto::{ClusterStatus, Findings, HealthReply, ListFindingsRequest, ManagerStatus};
use api::state::State;
use raft_store::ManagerState;
use rpc::now;
use tonic::Status;

/// Number of tasks above which the rules run as blocking work.
const FEW_TASKS: usize = 2_000;

/// Returns the findings of all stacks: the gravest first, each key once, and limited in number.
///
/// # Errors
/// Without a quorum, unless the read may be stale.
pub(crate) async fn current(control: &Control) -> Result<Vec<Finding>, Status> {
    control
        .read(|state| linked(state, gather(control, state)))
        .await
}

pub async fn list(control: &Control, _: ListFindingsRequest) -> Result<Findings, Status> {
    let read = |state: &State| to_proto(&visible(control, state, gather(control, state)));
    control.read(read).await
}

/// Returns all findings, with the managers as Raft reaches them.
fn gather(control: &Control, state: &State) -> Vec<Finding> {
    let local = &control.local;
    let managers = local.handle.managers().into_iter().map(|known| {
        let is_own = known.peer.node_id == local.id;
        let health = is_own.then(|| Ok(crate::raft_rpc::health(&local.handle, &local.boot_id)));
        manager(state, known, health)
    });
    all(control, state, &facts(control, state, managers.collect()))
}

/// Returns a manager's row. `health` is its answer or the reason for none, if it was asked.
pub(super) fn manager(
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
pub(super) fn facts(
    control: &Control,
    state: &State,
    managers: Vec<ManagerStatus>,
) -> ClusterStatus {
    let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
    let clocks = control.overview.wrong_clocks();
    let nodes = state.nodes().values();
    let ready = nodes.filter(|node| node.status.state == NodeState::Ready);
    ClusterStatus {
        managers,
        nodes_ready: count(ready.count()),
        troubles: troubles(state, &clocks),
        wrong_clocks: count(clocks.len()),
        backups: Some(backups::show(state)),
        ..ClusterStatus::default()
    }
}

/// Applies all rules. `facts` is the result of [`facts`].
pub(super) fn all(control: &Control, state: &State, facts: &ClusterStatus) -> Vec<Finding> {
    let now = now();
    let mut found = of_status(facts, now);
    found.extend(data_path::findings(state, &control.overview.session_ages()));
    found.extend(of_workloads(control, state, now));
    found
}

/// Returns the findings about services, volumes, routes and alerts.
fn of_workloads(control: &Control, state: &State, now: Timestamp) -> Vec<Finding> {
    let mut found = Vec::new();
    // The caller of a one-off command receives its result.
    for service in lookup::services(state).filter(|it| it.spec.template.one_off.is_none()) {
        found.extend(services::findings(state, service, now));
        found.extend(jobs::findings(service, now));
    }
    let data = Volumes::of(state);
    found.extend(standby::notes::findings(&control.standbys, &data, now));
    found.extend(health::findings(&data, now));
    found.extend(volumes::notes::findings(&data));
    found.extend(super::routes::findings(state));
    found.extend(crate::certificates::findings(state, now));
    found.extend(crate::alerts::findings(state, now));
    found
}

/// Returns the findings that a diagnosis adds to its own. It examines managers, nodes and their network itself.
pub(super) fn for_doctor(control: &Control, state: &State) -> Vec<Finding> {
    sized(state, || {
        let now = now();
        let only_backups = ClusterStatus {
            backups: Some(backups::show(state)),
            ..ClusterStatus::default()
        };
        let mut found = of_status(&only_backups, now);
        found.extend(of_workloads(control, state, now));
        found.retain(|found| found.kind != FindingKind::Starting);
        found.extend(health::unprotected_data(state, now));
        found.extend(health::unprotected_state(state));
        visible(control, state, found)
    })
}

/// Returns the list for a caller. The limit applies to its own findings, so other stacks displace none.
pub(super) fn visible(control: &Control, state: &State, mut found: Vec<Finding>) -> Vec<Finding> {
    found.retain(|found| control.sees(found.object.stack()));
    linked(state, found)
}

fn linked(state: &State, found: Vec<Finding>) -> Vec<Finding> {
    let mut found = settle(found);
    causes::link(state, &mut found);
    found
}

pub(super) fn to_proto(found: &[Finding]) -> Findings {
    Findings {
        findings: found.iter().map(Into::into).collect(),
    }
}

/// Runs work that takes time in proportion to the state's tasks.
pub(super) fn sized<T>(state: &State, work: impl FnOnce() -> T) -> T {
    match state.tasks().len() {
        ..=FEW_TASKS => work(),
        _ => rpc::blocking(work),
    }
}
