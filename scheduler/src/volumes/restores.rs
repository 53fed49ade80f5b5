//! Restores of volumes from snapshots.
//!
//! ```text
//! filling ─ the files are on the disk ─► stopping ─ the tasks have ended ─► switching ─ the node has renamed them ─► done
//!    └─────────────────────────────────────┴─ cancelled, failed, or a node is lost ─┴─ only while nothing is replaced ─► undone
//! ```
//!
//! Only a scheduling pass enters `switching`, so no task starts on the old files after that. No step deletes them. The restores
//! of a rollback stay in `filling` until their release lets all of them go on.

use super::moves::tasks_with;
use super::{Observed, put};
use crate::view::is_live;
use api::model::{
    ClusterVolume, CopyId, CopyState, LEVEL_0_6, Line, Message, Node, NodeId, NodeState, Reason,
    RestoreOwner, RestoreStep, Service, Task, TaskState, Timestamp, VolumeBackup, VolumeCopy,
    VolumeRestore, is_folder,
};
use api::state::{Op, State};
use std::collections::BTreeSet;

/// Returns the failed restore of a volume that has no other data. It holds the tasks until a user repeats or cancels it.
#[must_use]
pub fn failed_without_data(volume: &ClusterVolume) -> Option<&VolumeRestore> {
    #[cfg(feature = "sabotage")]
    if api::sabotage::has(api::sabotage::Bug::FailedRestoreHoldsNothing) {
        return None;
    }
    let last = volume.last_restore.as_ref()?;
    let has_failed =
        last.step == RestoreStep::Undone && !Reason::RestoreCancelled.is_in(&last.message);
    let has_data = volume.copies.iter().any(|copy| copy.state.holds_data());
    (has_failed && last.from.is_none() && !has_data).then_some(last)
}

/// Returns the volumes of a restore after a user has cancelled it, also if it has failed before.
#[must_use]
pub fn cancel(observed: &Observed<'_>, id: CopyId) -> Vec<ClusterVolume> {
    let cancelled = |(volume, restore): (&ClusterVolume, &VolumeRestore)| ClusterVolume {
        last_restore: Some(VolumeRestore {
            step: RestoreStep::Undone,
            message: Reason::RestoreCancelled.into(),
            ..restore.clone()
        }),
        ..volume.clone()
    };
    let volumes = volumes_of(observed.volumes.values(), id);
    volumes.map(cancelled).collect()
}

/// Returns the volumes of a restore, also after its end.
pub fn volumes_of<'v>(
    volumes: impl Iterator<Item = &'v ClusterVolume>,
    id: CopyId,
) -> impl Iterator<Item = (&'v ClusterVolume, &'v VolumeRestore)> {
    let restores = volumes.filter_map(|volume| Some((volume, volume.last_restore.as_ref()?)));
    restores.filter(move |(_, restore)| restore.id == id)
}

/// Returns the reason why a node couldn't run one of these services, even with their data.
#[must_use]
pub fn obstacle(state: &State, services: &[&Service], node: &Node) -> Option<String> {
    services.iter().find_map(|service| {
        let clause = crate::obstacle(state, service, node.id)?;
        Some(format!(
            "service {} can't run on node {}, which {clause}",
            service.spec.name, node.description.hostname
        ))
    })
}

/// Returns the volumes of a restore after it has entered a step other than `done`. Empty if it is past that step.
#[must_use]
pub fn enter(
    observed: &Observed<'_>,
    id: CopyId,
    step: RestoreStep,
    message: impl Into<Message>,
) -> Vec<ClusterVolume> {
    let message = message.into();
    let volumes = volumes_of(observed.volumes.values(), id);
    let earlier = volumes.filter(|(_, restore)| restore.step < step.min(RestoreStep::Done));
    let changed = earlier.map(|(volume, restore)| ClusterVolume {
        last_restore: Some(VolumeRestore {
            step,
            message: message.clone(),
            ..restore.clone()
        }),
        ..volume.clone()
    });
    changed.collect()
}

/// Returns the volumes of a restore after its node has written the files.
#[must_use]
pub fn filled(observed: &Observed<'_>, id: CopyId) -> Vec<ClusterVolume> {
    let mut changed = enter(observed, id, RestoreStep::Stopping, "");
    let restores = changed.iter_mut().filter_map(|it| it.last_restore.as_mut());
    for restore in restores.filter(|restore| restore.owner() != RestoreOwner::Itself) {
        (restore.step, restore.is_filled) = (RestoreStep::Filling, true);
    }
    changed
}

/// Returns the volumes of a restore with the error of its switch. Empty if they have it already.
#[must_use]
pub fn note_failed_switch(
    observed: &Observed<'_>,
    id: CopyId,
    error: &Message,
) -> Vec<ClusterVolume> {
    let volumes = volumes_of(observed.volumes.values(), id);
    let open = volumes.filter(|(_, it)| it.step == RestoreStep::Switching && it.message != *error);
    let noted = open.map(|(volume, restore)| ClusterVolume {
        last_restore: Some(VolumeRestore {
            message: error.clone(),
            ..restore.clone()
        }),
        ..volume.clone()
    });
    noted.collect()
}

/// Returns the volumes of a restore after its node has switched them. `kept` returns the place of a volume's replaced data.
#[must_use]
pub fn finish(
    observed: &Observed<'_>,
    (id, node): (CopyId, &Node),
    now: Timestamp,
    kept: impl Fn(&ClusterVolume, &VolumeRestore) -> String,
) -> Vec<ClusterVolume> {
    let volumes = volumes_of(observed.volumes.values(), id);
    let switching = volumes.filter(|(_, restore)| restore.step == RestoreStep::Switching);
    let finished =
        switching.map(|(old, restore)| {
            let mut volume = old.clone();
            volume.note_restored(restore);
            // These concern the replaced data.
            for last in volume.backups.iter_mut().filter_map(|it| it.last.as_mut()) {
                last.warning.clear();
            }
            if let Some(from) = restore.from.filter(|from| *from != node.id) {
                match is_folder(&volume.name) {
                    true => volume.set_state(from, CopyState::Forgotten),
                    false => volume.supersede(from),
                }
                volume.supersede_standbys();
                volume.reassign(from, Some(node.id));
            }
            volume.supersede_held_standbys(node.id, restore.copy);
            if !volume.is_stale(node.id) {
                volume.replace_data(restore.copy);
            }
            volume.copies.retain(|copy| copy.node != node.id);
            volume.copies.push(VolumeCopy {
                id: (!is_folder(&volume.name)).then_some(restore.copy),
                node: node.id,
                hostname: node.description.hostname.clone(),
                state: CopyState::Present,
                used_at: now,
            });
            if let Some(place) = observed.place {
                // A snapshot of another volume is no backup of this one.
                let origin = (restore.kind().is_in_repository() && restore.source == volume.name)
                    .then(|| VolumeBackup {
                        at: restore.taken_at,
                        repository: restore.repository.clone(),
                        snapshot: restore.snapshot.clone(),
                        ..VolumeBackup::default()
                    });
                let mut line = Line::continued(restore.copy, place, origin);
                line.restored_at = (observed.level >= LEVEL_0_6).then_some(now);
                volume.set_line(node.id, line);
            }
            volume.last_restore = Some(VolumeRestore {
                step: RestoreStep::Done,
                message: kept(old, restore).into(),
                ..restore.clone()
            });
            volume
        });
    finished.collect()
}

/// Returns the tasks that have not ended, and that mount a copy which a restore has closed.
pub fn tasks_in_the_way<'a>(
    state: &'a State,
    volume: &'a ClusterVolume,
) -> impl Iterator<Item = &'a Task> {
    let restore = volume.restoring().into_iter();
    let nodes = restore.flat_map(VolumeRestore::closed_nodes);
    nodes.flat_map(move |node| tasks_with(state, node, &volume.name))
}

/// Returns the nodes on which no task may start with a volume because of its restore. On a node without a copy, the task
/// would start empty.
pub(crate) fn busy_nodes<'a>(
    state: &'a State,
    volume: &'a ClusterVolume,
) -> impl Iterator<Item = NodeId> {
    let is_held = volume.restoring().is_some()
        || volume.awaited_copies().next().is_some()
        || failed_without_data(volume).is_some();
    let all = is_held.then(|| state.nodes().keys().copied());
    all.into_iter().flatten().filter(|node| {
        let copy = volume.copy_on(*node);
        volume.is_closed_on(*node) || !copy.is_some_and(|copy| copy.state.holds_data())
    })
}

/// Returns the changes of each restore that takes its next step, and removes its volumes from the `changed` ones. The
/// changes of one restore have to be committed together.
pub(crate) fn advance(
    state: &State,
    observed: &Observed<'_>,
    changed: &mut Vec<ClusterVolume>,
) -> Vec<Vec<Op>> {
    let restores = observed.volumes.values().filter_map(|it| it.restoring());
    let ids: BTreeSet<CopyId> = restores.map(|restore| restore.id).collect();
    let steps = ids.into_iter().filter_map(|id| {
        let all: Vec<_> = volumes_of(observed.volumes.values(), id).collect();
        let (step, message) = next_step(state, &all)?;
        changed.retain(|volume| all.iter().all(|(other, _)| other.name != volume.name));
        let mut ops = Vec::from_iter(enter(observed, id, step, &message).into_iter().map(put));
        if step == RestoreStep::Switching {
            // These are on a node that is down. They must not continue with the old files when it returns.
            let lost = all.iter().flat_map(|(it, _)| tasks_in_the_way(state, it));
            ops.extend(lost.filter(|task| is_live(task)).map(|task| {
                let (id, desired) = (task.id, TaskState::Shutdown);
                Op::SetTaskDesired { id, desired }
            }));
        }
        Some(ops)
    });
    steps.collect()
}

/// Returns the step that is due, with the reason if it undoes the restore.
fn next_step(
    state: &State,
    all: &[(&ClusterVolume, &VolumeRestore)],
) -> Option<(RestoreStep, Message)> {
    let (_, first) = all.first()?;
    let Some(to) = state.nodes().get(&first.to) else {
        return Some((RestoreStep::Undone, "its node was removed".into()));
    };
    if first.step < RestoreStep::Switching && crate::releases::is_abandoned(state, first) {
        return Some((RestoreStep::Undone, Reason::RestoreCancelled.into()));
    }
    let may_have_replaced =
        first.step == RestoreStep::Switching && all.iter().any(|(_, it)| it.from == Some(it.to));
    let is_down = |node: &Node| node.status.state == NodeState::Down;
    // A download outlasts a reboot, unless it would hold up a failover.
    let has_standby =
        (all.iter()).any(|(volume, it)| it.from == Some(it.to) && !volume.standbys.is_empty());
    if (first.step > RestoreStep::Filling || has_standby) && is_down(to) && !may_have_replaced {
        let reason = format!("node {} went down", to.description.hostname);
        return Some((RestoreStep::Undone, reason.into()));
    }
    let is_lost = |task: &Task| {
        let node = task.node.and_then(|id| state.nodes().get(&id));
        node.is_none_or(|node| is_down(node)) && !state.may_still_run(task)
    };
    let mut tasks = all.iter().flat_map(|(it, _)| tasks_in_the_way(state, it));
    (first.step == RestoreStep::Stopping && tasks.all(is_lost))
        .then(|| (RestoreStep::Switching, Message::default()))
}
