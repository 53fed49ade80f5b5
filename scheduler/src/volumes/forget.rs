//! Gives up copies of volumes. No file is deleted.

use super::put;
use crate::view::is_live;
use api::message;
use api::model::{
    ClusterVolume, CopyState, Message, MoveStep, NodeId, NodeState, StandbyState, VolumeCopy,
    data_title,
};
use api::state::{Op, State};

/// Returns the change that lets the slots of a copy start without it.
///
/// # Errors
/// If a task runs with the copy, or the volume is moving.
pub fn forget(state: &State, volume: &ClusterVolume, node: NodeId) -> Result<Op, Message> {
    let (name, title) = (&volume.name, data_title(&volume.name));
    if volume.moving().is_some() {
        return Err(
            message!("{title} is moving"; "end that first with {command}" => volume_move_cancel(&name)),
        );
    }
    if volume.restoring().is_some() {
        return Err(
            message!("{title} is being restored"; "end that first with {command}" => volume_restore_cancel(&name)),
        );
    }
    let is_up = state
        .nodes()
        .get(&node)
        .is_some_and(|node| node.status.state != NodeState::Down);
    let mut tasks = super::moves::tasks_with(state, node, name);
    if let Some(task) = tasks.find(|task| is_up && is_live(task)) {
        return Err(
            message!("{title} is in use by {}, which runs", task.name(); "stop that service first"),
        );
    }
    let mut volume = volume.clone();
    // The source of a move that has not been deleted yet is better than an empty volume.
    let source = source_of_move(&volume, node).map(|copy| copy.node);
    if let Some(source) = source {
        volume.set_state(source, CopyState::Present);
    }
    volume.set_state(node, CopyState::Forgotten);
    volume.reassign(node, source);
    Ok(put(volume))
}

/// Returns the copy from which a volume has just moved to a node, if that has not been deleted yet.
#[must_use]
pub fn source_of_move(volume: &ClusterVolume, node: NodeId) -> Option<&VolumeCopy> {
    let last = volume.last_move.as_ref();
    let last = last.filter(|last| last.step == MoveStep::Done && last.to == node)?;
    volume
        .copy_on(last.from)
        .filter(|copy| copy.state == CopyState::Obsolete)
}

/// Returns the changes for a state that may be out of date, as in a backup. Its moves may have ended either way, so they
/// are dropped and delete no copy.
#[must_use]
pub fn after_recovery(state: &State) -> Vec<Op> {
    let moved = state.volumes().values().filter(|volume| {
        volume.last_move.is_some() || volume.last_restore.is_some() || !volume.standbys.is_empty()
    });
    moved
        .map(|volume| {
            let mut volume = ClusterVolume {
                last_move: None,
                last_restore: None,
                ..(**volume).clone()
            };
            volume.copies.retain(|copy| !copy.state.is_transient());
            for standby in &mut volume.standbys {
                standby.state = standby.state.min(StandbyState::Spare);
            }
            put(volume)
        })
        .collect()
}
