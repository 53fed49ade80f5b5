//! Remarks on the time after a restore.

use crate::timeline;
use api::message;
use api::model::{ClusterVolume, Message, RestoreSource, Timestamp, VolumePolicy};
use api::state::{Op, State};
use scheduler::volumes::archives;

/// Returns the remark that a restored database begins a new WAL archive, if it has one.
#[must_use]
pub fn new_archive(state: &State, name: &str) -> Option<Message> {
    archives::policy(state, name)?;
    Some(message!(
        "after the restore, new commits of {name} are unprotected until its next backup has ended, which starts by itself"
    ))
}

/// Returns the remarks on the restores that a transaction of [`super::resume::plan`] begins.
#[must_use]
pub fn of_resume(state: &State, ops: &[Op]) -> Vec<Message> {
    let mut notes = Vec::new();
    for op in ops {
        if let Op::PutVolume(volume) = op
            && volume.restoring().is_some()
            && state
                .volumes()
                .get(volume.name.as_str())
                .is_none_or(|old| old.restoring().is_none())
        {
            notes.extend(new_archive(state, &volume.name));
            notes.extend(older_release(state, volume));
        }
    }
    notes
}

/// Returns a remark if the newest code gets a snapshot from before its release. A restore to a time has its own.
fn older_release(state: &State, volume: &ClusterVolume) -> Option<Message> {
    let name = &volume.name;
    let restore = volume.restoring()?;
    if restore.kind() == RestoreSource::PointInTime
        || volume.awaited.iter().any(|awaited| awaited.at.is_some())
    {
        return None;
    }
    let stack = state
        .writers_of(name)
        .find_map(|service| service.spec.stack.as_deref())?;
    // A stack with a WAL archive has its database there, and that is as new as the code.
    if state
        .stacks()
        .get(stack)?
        .policies
        .values()
        .any(VolumePolicy::is_archived)
    {
        return None;
    }
    let ran = timeline::ran_at(state, stack, restore.taken_at).ok()?;
    let newest = timeline::ran_at(state, stack, Timestamp(i64::MAX)).ok()?;
    if newest
        .services
        .iter()
        .all(|spec| ran.has(&spec.name, &spec.template))
    {
        return None;
    }
    Some(message!(
        "the snapshot of {name} is from release {}, and stack {stack} is on release {}. If this volume holds a database, run the later migrations again",
        ran.number,
        newest.number
    ))
}
