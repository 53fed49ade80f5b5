//! Plans restores of volumes. Each way to begin one chooses the [`api::model::RestoreData`] of some volumes.
//!
//! | module | begins a restore |
//! | --- | --- |
//! | `backup` | from a snapshot, a dump or a point in time, for `volume restore` |
//! | `put_back` | from files that were set aside, or are in the bin |
//! | `rollback` | of all volumes of a stack, for `stack rollback --data` |
//! | `resume` | of the volumes that a restored cluster still lacks |
//!
//! `target` finds the copy that is replaced, and `placement` the node of the new one. The stored restore then takes these steps:
//!
//! ```text
//! filling ─ the node has the files ─► stopping ─ the tasks have ended ─► switching ─ the old files are set aside ─► done
//! ```
//!
//! `scheduler::volumes::restores` makes those steps, and `manager::jobs::restores` calls the node.

pub mod backup;
pub mod dump_loader;
pub mod notes;
mod placement;
pub mod point_in_time;
pub mod put_back;
pub mod resume;
pub mod rollback;
pub mod snapshots;
mod target;

use api::model::Message;
use api::proto::RestoreVolumeRequest;
use api::state::Op;

/// The start of a restore.
#[derive(Debug)]
pub struct Planned {
    pub ops: Vec<Op>,
    /// Remarks for the user.
    pub notes: Vec<Message>,
}

/// Returns the name of the volume that a request fills.
#[must_use]
pub fn filled_volume(request: &RestoreVolumeRequest) -> &str {
    if request.new_name.is_empty() {
        put_back::origin(request).unwrap_or(&request.name)
    } else {
        &request.new_name
    }
}

/// Returns true if no other volume comes along.
fn is_alone(request: &RestoreVolumeRequest) -> bool {
    request.only || !request.new_name.is_empty()
}
