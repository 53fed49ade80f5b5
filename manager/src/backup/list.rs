//! The backups and the schedule that the state records.

use super::schedule::next;
use api::model::{BackupNote, NodeId};
use api::proto::{BackupPlan, BackupRow, Backups};
use api::state::State;
use rpc::now;

/// Returns the backups that the state records.
pub fn show(state: &State) -> Backups {
    let Some(cluster) = state.cluster() else {
        return Backups::default();
    };
    let recovery = &cluster.recovery;
    let hostname = |id: NodeId| {
        let node = state.nodes().get(&id);
        node.map(|node| node.description.hostname.clone())
            .unwrap_or_else(|| id.to_string())
    };
    let row = |note: &BackupNote, by_hand| BackupRow {
        note: Some(note.into()),
        hostname: hostname(note.node),
        by_hand,
    };
    let mut rows: Vec<BackupRow> = recovery
        .made
        .iter()
        .chain(&recovery.after_release)
        .map(|note| row(note, false))
        .collect();
    rows.extend(recovery.by_hand.iter().map(|note| row(note, true)));
    rows.sort_by_key(|row| std::cmp::Reverse(row.note.as_ref().map(|note| note.at)));
    let failure = recovery.failure.as_ref();
    Backups {
        plan: recovery.schedule.as_ref().map(|schedule| BackupPlan {
            every_ms: schedule.every_ms,
            keep: schedule.keep,
            dir: schedule.dir.clone(),
            repository: schedule.repository.clone(),
            next_at: next(recovery, now()).map_or(0, |at| at.0),
        }),
        rows,
        failure: failure.map(Into::into),
        failed_on: failure
            .map(|failure| hostname(failure.node))
            .unwrap_or_default(),
    }
}
