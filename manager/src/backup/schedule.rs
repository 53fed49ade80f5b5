//! Schedule of backups: when the next one is due, and which old files are deleted. Pure.

use api::model::{
    BackupNote, BackupSchedule, LEVEL_0_6, Meta, NodeId, Recovery, Release, ReleaseResult,
    RemovedStack, StackClone, Timeline, Timestamp,
};
use api::state::State;

/// Pause after a failed backup, milliseconds. It is shorter if backups are more frequent.
const RETRY_MS: u64 = 60_000;

/// Longest time for which the backup of a change waits for the result of a release, so that one backup has both.
const RESULT_WAIT_MS: u64 = 20_000;
/// Shortest time between two backups that follow releases.
const RELEASE_GAP_MS: u64 = 10_000;

/// Returns the time of the backup that brings the newest releases to the schedule's repository, if that lacks any.
pub fn after_release(state: &State, now: Timestamp) -> Option<Timestamp> {
    let recovery = &state.cluster()?.recovery;
    let repository = &recovery.schedule.as_ref()?.repository;
    if repository.is_empty() || state.level() < LEVEL_0_6 {
        return None;
    }
    let notes = recovery.made.iter().chain(&recovery.after_release);
    let last = notes
        .filter(|note| note.repository == *repository)
        .max_by_key(|note| note.revision)?;
    let unsaved = changes_of_stacks(state)
        .chain(restores(state))
        .filter(|meta| meta.revision > last.revision);
    let mut due = unsaved.map(|meta| meta.updated_at.or_long_ago(now)).min()?;
    if state
        .records::<Release>()
        .any(|stored| is_under_way(stored.content))
    {
        due = due.plus_ms(RESULT_WAIT_MS);
    }
    if let Some(failure) = &recovery.failure {
        due = due.max(failure.at.or_long_ago(now).plus_ms(RETRY_MS));
    }
    Some(
        due.max(last.at.or_long_ago(now).plus_ms(RELEASE_GAP_MS))
            .max(now),
    )
}

fn is_under_way(release: &Release) -> bool {
    release.result == ReleaseResult::Deploying || release.is_returning()
}

/// Returns the last change of each record that says what a stack runs. Clones are not restored.
fn changes_of_stacks(state: &State) -> impl Iterator<Item = Meta> {
    let releases = state
        .records::<Release>()
        .filter(|stored| stored.content.is_applied());
    releases
        .map(|stored| (stored.content.stack.as_str(), stored.meta))
        .chain(
            state
                .records::<Timeline>()
                .map(|stored| (stored.name, stored.meta)),
        )
        .chain(
            state
                .records::<RemovedStack>()
                .map(|stored| (stored.name, stored.meta)),
        )
        .filter(|(stack, _)| state.record::<StackClone>(stack).is_none())
        .map(|(_, meta)| meta)
}

/// Returns the end of each volume's last restore. An earlier state would bring the replaced data back without a question.
fn restores(state: &State) -> impl Iterator<Item = Meta> {
    let volumes = state.volumes().values().filter(|volume| {
        state
            .records::<StackClone>()
            .all(|clone| !clone.content.has_volume(&volume.name))
    });
    volumes.flat_map(|volume| &volume.lines).filter_map(|line| {
        Some(Meta {
            revision: line.start.place? + 1,
            updated_at: line.restored_at?,
            ..Meta::default()
        })
    })
}

/// Returns the time until the next backup, milliseconds, or `None` without a schedule.
pub fn due_in(recovery: &Recovery, now: Timestamp) -> Option<u64> {
    let schedule = recovery.schedule.as_ref()?;
    let since = |at: Timestamp| now.since_ms(at);
    let next = recovery
        .made
        .iter()
        .filter(|note| note.repository == schedule.repository)
        .map(|note| note.at.or_long_ago(now))
        .max()
        .map_or(0, |at| schedule.every_ms.saturating_sub(since(at)));
    let retry = recovery.failure.as_ref().map_or(0, |failure| {
        RETRY_MS
            .min(schedule.every_ms)
            .saturating_sub(since(failure.at.or_long_ago(now)))
    });
    Some(next.max(retry))
}

/// Returns the time of the next backup.
pub fn next(recovery: &Recovery, now: Timestamp) -> Option<Timestamp> {
    let wait = due_in(recovery, now)?;
    Some(Timestamp(now.0.saturating_add_unsigned(wait)))
}

/// Adds a new backup and returns the records to keep and this node's files to delete. Records of removed nodes are
/// dropped; their files are on other machines.
pub fn keep(
    recovery: &Recovery,
    made: BackupNote,
    is_node: impl Fn(NodeId) -> bool,
) -> (Vec<BackupNote>, Vec<String>) {
    let own = made.node;
    let most = recovery
        .schedule
        .as_ref()
        .map_or(1, |schedule| schedule.keep.max(1)) as usize;
    let mut notes: Vec<BackupNote> = recovery.made.clone();
    notes.retain(|note| note.path != made.path || note.node != own);
    // The repository removes its own snapshots, whichever manager has made them.
    let repository = made.repository.clone();
    let is_series = |note: &BackupNote| {
        note.repository == repository && (note.node == own || !repository.is_empty())
    };
    notes.push(made);
    notes.retain(|note| match note.repository.is_empty() {
        true => is_node(note.node),
        false => is_series(note),
    });
    let count = notes.iter().filter(|note| is_series(note)).count();
    let mut spare = count.saturating_sub(most);
    let mut gone = Vec::new();
    notes.retain(|note| {
        let goes = is_series(note) && spare > 0;
        if goes {
            spare -= 1;
            gone.extend(repository.is_empty().then(|| note.path.clone()));
        }
        !goes
    });
    (notes, gone)
}

/// Returns the name of a new file. It contains the cluster's id and the time, so that names sort by time and clusters
/// can share a folder.
pub fn file_name(cluster: &str, at: Timestamp) -> String {
    let short: String = cluster.chars().take(12).collect();
    format!("cluster-{short}-{:013}.backup", at.0)
}

/// Checks a user's schedule.
///
/// # Errors
/// The problem.
pub fn check(schedule: &BackupSchedule) -> Result<(), String> {
    if schedule.every_ms < 60_000 {
        return Err("backups are made every minute at most: give --every 1m or more".into());
    }
    if !(1..=100).contains(&schedule.keep) {
        return Err(format!(
            "{} backups can't be kept: give --keep 1 to 100",
            schedule.keep
        ));
    }
    if schedule.repository.is_empty() && !schedule.dir.starts_with('/') {
        return Err(format!(
            "the folder {:?} isn't an absolute path",
            schedule.dir
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::model::BackupFailure;

    fn note(node: u128, at: i64) -> BackupNote {
        BackupNote {
            at: Timestamp(at),
            node: NodeId(node),
            path: format!("/b/{at}"),
            bytes: 1,
            revision: 1,
            repository: String::new(),
            warning: String::new(),
        }
    }

    fn recovery(keep: u32, made: Vec<BackupNote>) -> Recovery {
        let schedule = BackupSchedule {
            every_ms: 3_600_000,
            keep,
            dir: "/b".into(),
            ..BackupSchedule::default()
        };
        Recovery {
            schedule: Some(schedule),
            made,
            ..Recovery::default()
        }
    }

    #[test]
    fn the_first_backup_is_due_at_once_and_the_next_after_the_interval() {
        let hour = 3_600_000;
        assert_eq!(due_in(&Recovery::default(), Timestamp(5)), None);
        assert_eq!(due_in(&recovery(1, vec![]), Timestamp(5)), Some(0));
        let made = recovery(1, vec![note(1, 1_000), note(2, 500)]);
        assert_eq!(due_in(&made, Timestamp(1_000)), Some(hour));
        assert_eq!(due_in(&made, Timestamp(2_000)), Some(hour - 1_000));
        assert_eq!(due_in(&made, Timestamp(1_000 + 7_200_000)), Some(0));
        // The clock was set back.
        assert_eq!(due_in(&made, Timestamp(0)), Some(hour));
        // A failed backup is retried soon, but not at once.
        let mut failed = recovery(1, vec![]);
        failed.failure = Some(BackupFailure {
            at: Timestamp(1_000),
            node: NodeId(1),
            why: "full".into(),
        });
        assert_eq!(due_in(&failed, Timestamp(1_000)), Some(RETRY_MS));
        assert_eq!(due_in(&failed, Timestamp(1_000 + 60_000)), Some(0));
    }

    #[test]
    fn a_node_deletes_only_its_own_old_backups() {
        let before = recovery(2, vec![note(1, 10), note(2, 11), note(1, 20), note(3, 5)]);
        let (notes, gone) = keep(&before, note(1, 30), |node| node != NodeId(3));
        assert_eq!(gone, ["/b/10"]);
        assert_eq!(notes, [note(2, 11), note(1, 20), note(1, 30)]);
        // The schedule keeps fewer files now.
        let (notes, gone) = keep(&recovery(1, notes), note(1, 40), |_| true);
        assert_eq!(gone, ["/b/20", "/b/30"]);
        assert_eq!(notes, [note(2, 11), note(1, 40)]);
    }

    #[test]
    fn a_wrong_clock_suspends_no_backup_and_deletes_no_newer_one() {
        let (hour, now, ahead) = (3_600_000, 1_800_000_000_000, 1_900_000_000_000);
        let mut before = recovery(2, vec![note(1, ahead)]);
        before.failure = Some(BackupFailure {
            at: Timestamp(ahead),
            node: NodeId(1),
            why: "full".into(),
        });
        assert_eq!(due_in(&before, Timestamp(now)), Some(0));
        let after = recovery(2, keep(&before, note(1, now), |_| true).0);
        assert_eq!(due_in(&after, Timestamp(now)), Some(hour));
        let behind = note(1, 5);
        assert_eq!(keep(&after, behind, |_| true).1, [format!("/b/{ahead}")]);
    }

    #[test]
    fn file_names_sort_by_time() {
        let (a, b) = (Timestamp(999_999_999_999), Timestamp(1_000_000_000_000));
        assert!(file_name("c", a) < file_name("c", b));
    }

    #[test]
    fn snapshots_are_counted_across_managers_and_apart_from_files() {
        let snapshot = |node, at| BackupNote {
            repository: "offsite".into(),
            ..note(node, at)
        };
        let mut recovery = recovery(2, vec![note(1, 10)]);
        recovery.schedule.as_mut().unwrap().repository = "offsite".into();
        assert_eq!(due_in(&recovery, Timestamp(11)), Some(0));
        recovery.made.extend([snapshot(1, 20), snapshot(2, 30)]);
        let (notes, files) = keep(&recovery, snapshot(1, 40), |node| node == NodeId(1));
        assert_eq!(notes, [note(1, 10), snapshot(2, 30), snapshot(1, 40)]);
        assert!(files.is_empty());
    }
}
