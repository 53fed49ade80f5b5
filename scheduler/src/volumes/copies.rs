//! Finds the copies of a volume that the state knows, for [`api::model::rank`]. Repositories have further snapshots.

use api::model::{
    BackupRecord, ClusterVolume, CopyKind, CopyState, DataCopy, Descent, NodeState, Ranking,
    Standby, StandbyState, Timestamp, VolumeBackup, VolumeCopy, aside_origin, aside_time, rank,
    series_name,
};
use api::state::State;

/// Returns true if no task can reach a node's copy.
#[must_use]
pub fn is_lost(state: &State, copy: &VolumeCopy) -> bool {
    let node = state.nodes().get(&copy.node);
    let is_down = node.is_none_or(|node| node.status.state == NodeState::Down);
    copy.state.holds_data() && (is_down || copy.state == CopyState::Missing)
}

/// Ranks the copies from which the data of a node's copy could continue. `taken_at` returns the time of a standby's instant,
/// if the caller knows it better than the state.
#[must_use]
pub fn ranked(
    state: &State,
    volume: &ClusterVolume,
    of: &VolumeCopy,
    taken_at: impl Fn(&Standby) -> Option<Timestamp>,
) -> Ranking {
    let mut copies = standbys(state, volume, of, taken_at);
    copies.extend(backups(state, volume, of));
    for node in state.nodes().values().filter(|node| node.id != of.node) {
        let own = node
            .description
            .volumes
            .iter()
            .filter(|it| aside_origin(it) == Some(&volume.name));
        copies.extend(own.map(|name| DataCopy {
            id: name.clone(),
            hostname: node.description.hostname.clone(),
            at: aside_time(name).unwrap_or_default(),
            ..of_cluster(state, CopyKind::Aside)
        }));
    }
    rank(copies, Some(&volume.line(of)))
}

/// Returns the standbys that have a whole instant.
#[must_use]
pub fn standbys(
    state: &State,
    volume: &ClusterVolume,
    of: &VolumeCopy,
    taken_at: impl Fn(&Standby) -> Option<Timestamp>,
) -> Vec<DataCopy> {
    let whole = volume
        .standbys
        .iter()
        .filter(|it| it.source.is_some() && it.state <= StandbyState::Spare);
    let copy = |standby: &Standby| {
        let (exact, start) = (taken_at(standby), volume.line(of).start);
        // The stored time lags. A standby that keeps up has had a round since any backup, or nearly so.
        let keeps_up =
            exact.is_none() && standby.state == StandbyState::Active && standby.trouble.is_empty();
        DataCopy {
            hostname: standby.hostname.clone(),
            at: exact.or(standby.taken_at).unwrap_or_default(),
            descent: match standby.has_data_of(of.id) {
                true => Descent {
                    place: keeps_up.then(|| state.revision()),
                    ..start
                },
                false => Descent {
                    line: standby.source,
                    ..Descent::default()
                },
            },
            ..of_cluster(state, CopyKind::Standby)
        }
    };
    whole.map(copy).collect()
}

/// Returns the base of a current archive, or else the last backup and the snapshot of a later restore.
/// Leaves out those that are lost with the copy's node.
#[must_use]
pub fn backups(state: &State, volume: &ClusterVolume, of: &VolumeCopy) -> Vec<DataCopy> {
    let is_own = |record: &&BackupRecord| {
        ["", &of.hostname, &format!("{}-{}", of.hostname, of.node)].contains(&record.copy.as_str())
            || volume.slots_on(of.node).any(|slot| slot == record.copy)
    };
    // The record of an only copy has no name, and outlasts the start of a second one.
    let is_of_other = |backup: &VolumeBackup| {
        let has_line = |copy: &VolumeCopy| volume.line(copy).start.line == backup.descent.line;
        !has_line(of)
            && volume
                .copies
                .iter()
                .any(|it| has_line(it) && it.state.holds_data() && !volume.is_stale(it.node))
    };
    let last = volume
        .backups
        .iter()
        .filter(is_own)
        .filter_map(|record| record.last.as_ref())
        .find(|it| !is_of_other(it));
    let line = volume.line(of);
    let origin = line.origin.as_ref().filter(|origin| {
        last.is_none_or(|last| {
            last.descent.line != line.start.line && last.snapshot != origin.snapshot
        })
    });
    let is_reachable = |backup: &&VolumeBackup| {
        let repository = state.repositories().get(backup.repository.as_str());
        repository.is_some_and(|it| {
            it.node != Some(of.node)
                || of.state == CopyState::Missing && state.nodes().contains_key(&of.node)
        })
    };
    let copy = |backup: &VolumeBackup| DataCopy {
        id: backup.snapshot.clone(),
        repository: backup.repository.clone(),
        at: backup.at,
        bytes: backup.bytes,
        descent: backup.descent,
        ..of_cluster(
            state,
            // With `load`, a dump is restored like files.
            if backup.is_dump && super::rehearsals::load_options(state, &volume.name).is_none() {
                CopyKind::Dump
            } else {
                CopyKind::Snapshot
            },
        )
    };
    let archive = super::archives::of(state, volume, of).filter(|archive| archive.is_following());
    let base = archive.map(|archive| VolumeBackup {
        repository: archive.repository.clone(),
        snapshot: archive.base.clone(),
        descent: Descent {
            place: Some(state.revision()),
            ..line.start
        },
        // The backup that has made the base may not have ended yet.
        ..last
            .filter(|last| last.descent.line == line.start.line)
            .cloned()
            .unwrap_or_default()
    });
    if let Some(base) = base.as_ref().filter(is_reachable) {
        return vec![DataCopy {
            is_following: true,
            ..copy(base)
        }];
    }
    last.into_iter()
        .chain(origin)
        .filter(is_reachable)
        .map(copy)
        .collect()
}

fn of_cluster(state: &State, kind: CopyKind) -> DataCopy {
    let restores = state.cluster().map_or(&[][..], |it| &it.recovery.restores);
    let id = state
        .cluster()
        .map(|it| it.id.to_string())
        .unwrap_or_default();
    DataCopy {
        kind,
        cluster: series_name(&id, restores.last().map(|at| at.0)),
        generation: u32::try_from(restores.len()).ok(),
        ..DataCopy::default()
    }
}
