//! Data of services: volumes, project files and spare images. The state says which node has a volume, the nodes have the
//! files, and `scheduler::volumes` decides.
//!
//! - Calls: `list` (also removes), `content` (create, export, import, forget), `moves` and `files`.
//! - `standby` has the calls of standby copies.
//! - `notes` has the remarks of deploys, and `bin` finds removed volumes.

pub(super) mod content;
pub(super) mod files;
pub(super) mod list;
pub(super) mod moves;
pub(crate) mod standby;

pub(super) use list::{list, remove};

use super::Control;
use api::model::NodeId;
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
