//! Data of services: volumes, project files and spare images. The state says which node has a volume, the nodes have the
//! files, and `scheduler::volumes` decides.
//!
//! - Calls: `list` (also removes), `content` (create, export, import, forget), `moves` and `files`.
//! - `standby` has the calls of standby copies.
//! - `notes` has the remarks of deploys, and `bin` finds removed volumes.

pub(super) mod bin;
pub(super) mod content;
pub(super) mod files;
mod list;
pub(super) mod moves;
pub(super) mod notes;
mod plugins;
pub(crate) mod standby;

pub(super) use list::{list, remove};

pub(super) use crate::lookup::volume as find;

use super::{Control, lookup};
use crate::refusal::Refusal;
use api::model::{ClusterVolume, LEVEL_0_2_PRE, NodeId, Role, VolumeCopy, data_title};
use api::state::State;
use rpc::auth::Origin;
use tonic::{Request, Status};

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
    if state.level() >= LEVEL_0_2_PRE {
        return Ok(());
    }
    let mut managers = state
        .nodes()
        .values()
        .filter(|node| [node.cert.role, node.spec.role].contains(&Role::Manager));
    Err(Refusal::first(
        match managers.find(|node| node.description.level < LEVEL_0_2_PRE) {
            Some(old) => format!(
                "manager {} runs an earlier version; upgrade clusterd there",
                lookup::name(old)
            ),
            None => "the managers are completing their upgrade; try again".into(),
        },
    ))
}

/// Refuses to copy the files of a plugin's volume.
pub(super) fn refuse_plugin(state: &State, name: &str) -> Result<(), Refusal> {
    scheduler::volumes::plugin_refusal(state, name).map_or(Ok(()), |text| Err(Refusal::first(text)))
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
