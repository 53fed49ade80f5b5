//! Describes and ranks the snapshots of a repository.

use crate::repositories::generation;
use api::model::{
    ClusterVolume, DataCopy, Message, Ranking, VolumeCopy, data_title, rank, short_snapshot,
};
use api::proto::{SnapshotPart, VolumeSnapshot};
use api::state::State;
use api::text::printable;
use api::{advice, warning};
use std::collections::BTreeMap;

/// Returns a volume's part of a snapshot.
pub fn part<'s>(snapshot: &'s VolumeSnapshot, name: &str) -> Option<&'s SnapshotPart> {
    snapshot.parts.iter().find(|part| part.name == name)
}

/// Ranks snapshots of a volume. `of` is the copy whose data they would replace.
pub fn ranked<'s>(
    state: &State,
    name: &str,
    of: Option<(&ClusterVolume, &VolumeCopy)>,
    snapshots: impl Iterator<Item = &'s VolumeSnapshot>,
) -> Ranking {
    let generation = |it| generation(state, it).and_then(|number| u32::try_from(number).ok());
    let (all, line) = (
        Vec::from_iter(snapshots),
        of.map(|(volume, copy)| volume.line(copy)),
    );
    // The end of an archive belongs to its last base.
    let last_bases = BTreeMap::from_iter(
        all.iter()
            .filter_map(|base| Some((&base.log(name)?.archive, &base.id))),
    );
    let mut copies = Vec::from_iter(
        all.iter()
            .filter_map(|it| DataCopy::of_snapshot(it, name, generation(it))),
    );
    // A restored volume without a backup of its own continues from the time that the user has chosen.
    let unsaved = line.as_ref().filter(|line| {
        copies
            .iter()
            .all(|copy| copy.descent.line != line.start.line)
    });
    for copy in &mut copies {
        copy.until = match unsaved.and_then(|line| line.origin.as_ref()) {
            Some(origin) if origin.snapshot == copy.id => {
                copy.until.and(Some(origin.at)).filter(|at| *at > copy.at)
            }
            _ => copy
                .until
                .filter(|_| last_bases.values().any(|id| **id == copy.id)),
        };
    }
    rank(copies, line.as_ref())
}

/// Returns a text such as `snapshot 4f1c9a2e of 2026-01-02T03:04:05Z from node node1`.
pub fn title(snapshot: &VolumeSnapshot) -> String {
    let time = |ms| jiff::Timestamp::from_millisecond(ms).unwrap_or_default();
    let restored = snapshot.restored_at.map(time);
    printable(&format!(
        "snapshot {} of {:.0} from node {}{}",
        short_snapshot(&snapshot.id),
        time(snapshot.at),
        snapshot.hostname,
        restored.map_or_else(String::new, |at| format!(
            " of the cluster that was restored at {at:.0}"
        ))
    ))
}

/// Returns the way to continue from a dump.
pub(super) fn dump_cure(id: &str, name: &str) -> Message {
    let id = short_snapshot(id);
    advice!("pipe {command} into the client of an empty database" => volume_dump(None, &id, &name))
}

/// Warns of the last snapshot with files of the same copy, if it is later than a dump.
pub fn later_files(dump: &VolumeSnapshot, files: &[VolumeSnapshot], name: &str) -> Option<Message> {
    let copy_in = |snapshot| part(snapshot, name).map(|part| &part.copy);
    let later = files
        .iter()
        .rfind(|other| other.at > dump.at && copy_in(other) == copy_in(dump))?;
    Some(warning!(
        "{} is later than this dump, and has the files of {}", title(later), data_title(name);
        "to restore those: {command}" => volume_restore_only(&short_snapshot(&later.id), &name)
    ))
}
