//! Data of services: volumes, project files and spare images. The state says which node has a volume, the nodes have the
//! files, and `scheduler::volumes` decides.
//!
//! - Calls: `list` (also removes), `content` (create, export, import, forget), `moves` and `files`.
//! - Tasks of the leader: `mover` carries moves out, and `spares` keeps images and project files on two nodes.
//! - `standby` has the calls and tasks of standby copies.
//! - `notes` has the remarks of deploys, and the findings about copies.

pub(super) mod content;
pub(super) mod files;
mod list;
pub(crate) mod mover;
pub(super) mod moves;
pub(super) mod notes;
mod plugins;
pub(crate) mod spares;
pub(crate) mod standby;

pub(super) use list::{list, remove};

use super::{Control, lookup};
use crate::refusal::{Refusal, reason};
use api::model::{
    ClusterVolume, LEVEL_VOLUMES, Node, NodeId, NodeState, Role, VolumeCopy, data_title,
};
use api::proto::data_client::DataClient;
use api::state::State;
use rpc::auth::Origin;
use scheduler::volumes::Observed;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// Time for which a call waits until a node's report is in the state.
const REPORT_BOUND: Duration = Duration::from_secs(5);

pub(super) fn address(node: &Node) -> String {
    format!("{}:{}", node.addr, node.port)
}

/// Returns a client with a connection of its own, so that a stream of files delays no other call.
fn data_client(control: &Control, node: &Node) -> DataClient<Channel> {
    DataClient::new(control.local.dialer.unshared(&address(node), node.id))
}

/// Returns a function that adds the node to the error of a call.
pub(super) fn failed_on(node: &Node) -> impl Fn(Status) -> Status + use<> {
    let name = lookup::name(node);
    move |status| Status::new(status.code(), format!("node {name}: {}", reason(&status)))
}

/// Returns the node at which a call has entered the cluster.
pub(super) fn caller<T>(control: &Control, request: &Request<T>) -> Result<NodeId, Status> {
    // Only this node's own calls have no origin.
    let origin = request.extensions().get::<Origin>();
    origin
        .map_or(Some(control.local.id), |origin| origin.node)
        .ok_or_else(|| Status::unauthenticated("the caller is no node"))
}

/// Refuses a call that a manager of an earlier release couldn't follow.
fn check_level(state: &State) -> Result<(), Refusal> {
    if state.level() >= LEVEL_VOLUMES {
        return Ok(());
    }
    let mut managers = state
        .nodes()
        .values()
        .filter(|node| [node.cert.role, node.spec.role].contains(&Role::Manager));
    Err(Refusal::first(
        match managers.find(|node| node.description.level < LEVEL_VOLUMES) {
            Some(old) => format!(
                "manager {} runs an earlier release; upgrade clusterd there",
                lookup::name(old)
            ),
            None => "the managers are completing their upgrade; try again".into(),
        },
    ))
}

/// Returns a node that can exchange files now.
fn data_node(state: &State, id: NodeId) -> Result<Arc<Node>, Refusal> {
    let node = state
        .nodes()
        .get(&id)
        .ok_or_else(|| Refusal::first("the volume's node was removed; see `clusterctl status`"))?;
    let problem = match node.status.state {
        NodeState::Down => "is down; start it first",
        _ if node.description.level < LEVEL_VOLUMES => {
            "runs an earlier release; upgrade clusterd there"
        }
        _ => return Ok(node.clone()),
    };
    Err(Refusal::first(format!(
        "node {} {problem}",
        lookup::name(node)
    )))
}

/// Refuses to copy the files of a plugin's volume.
pub(super) fn refuse_plugin(state: &State, name: &str) -> Result<(), Refusal> {
    scheduler::volumes::plugin_refusal(state, name).map_or(Ok(()), |text| Err(Refusal::first(text)))
}

/// Finds a volume or folder that has copies.
pub(super) fn find<'o>(
    observed: &'o Observed<'_>,
    name: &str,
) -> Result<&'o ClusterVolume, Refusal> {
    let known = || {
        observed
            .volumes
            .values()
            .filter(|volume| !volume.copies.is_empty())
    };
    known().find(|volume| volume.name == name).ok_or_else(|| {
        Refusal::not_found(
            match lookup::nearest(name, known().map(|volume| volume.name.as_str())) {
                Some(similar) => format!("no volume {name:?}; did you mean {similar:?}?"),
                None => format!("no volume {name:?}; see `clusterctl volume ls`"),
            },
        )
    })
}

/// Returns the copy on the node that the user has named with `option`. Without a node, returns the only one in use.
pub(super) fn choose<'v>(
    volume: &'v ClusterVolume,
    node: &str,
    option: &str,
) -> Result<&'v VolumeCopy, Refusal> {
    let title = data_title(&volume.name);
    let mut copies: Vec<&VolumeCopy> = volume
        .copies
        .iter()
        .filter(|copy| !copy.state.is_transient())
        .collect();
    let hostnames = |copies: &[&VolumeCopy]| {
        copies
            .iter()
            .map(|copy| copy.hostname.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    };
    let all = hostnames(&copies);
    let is_named = copies.iter().any(|copy| copy.hostname == node);
    copies.retain(|copy| {
        if is_named {
            copy.hostname == node
        } else {
            copy.node.to_string().starts_with(node)
        }
    });
    let is_current = |copy: &&VolumeCopy| copy.state.holds_data() && !volume.is_stale(copy.node);
    if copies.iter().any(is_current) {
        copies.retain(is_current);
    }
    match copies.as_slice() {
        [copy] => Ok(copy),
        [] => Err(Refusal::not_found(format!(
            "{title} is not on node {node}, but on {all}"
        ))),
        several => Err(Refusal::first(format!(
            "{title} is on {} nodes, each with its own files: {}; choose one with {option}",
            several.len(),
            hostnames(several)
        ))),
    }
}

/// Waits until a condition holds for the state. Returns false after the timeout.
pub(super) async fn wait_until(
    control: &Control,
    bound: Duration,
    holds: impl Fn(&State) -> bool,
) -> bool {
    let handle = &control.local.handle;
    let mut watcher = handle.watch();
    let wait = async {
        while !handle.read(&holds) {
            if matches!(watcher.next().await, raft_store::WatchEvent::Closed) {
                return false;
            }
        }
        true
    };
    tokio::time::timeout(bound, wait).await.unwrap_or(false)
}

/// Waits until the state has a node's report of a change, so that the user's next command sees it.
pub(super) async fn wait_for_report(
    control: &Control,
    node: NodeId,
    holds: impl Fn(&api::model::NodeDescription) -> bool,
) -> bool {
    wait_until(control, REPORT_BOUND, |state| {
        state
            .nodes()
            .get(&node)
            .is_none_or(|node| holds(&node.description))
    })
    .await
}

/// Waits for a change that `matters`. Returns false if the watch has ended.
pub(super) async fn changed(
    watcher: &mut raft_store::Watcher,
    matters: impl Fn(&api::state::Event) -> bool,
) -> bool {
    loop {
        match watcher.next().await {
            raft_store::WatchEvent::Closed => return false,
            raft_store::WatchEvent::Changes { events, .. } if !events.iter().any(&matters) => {}
            _ => return true,
        }
    }
}

/// Returns true if an event leaves a stack with `x-backup` or `x-standby`. While none has them, jobs wait for that: a search
/// of all stacks after each deploy would slow down writes.
pub(super) fn brings_policies(event: &api::state::Event) -> bool {
    matches!(event, api::state::Event::Stack(_, _, Some(stack)) if !stack.policies.is_empty())
}
