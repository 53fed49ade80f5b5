//! Results of a volume's backups, and the steps of its restore.

use super::{BackupPolicy, ClusterVolume, CopyId, Descent, Message, NodeId, Timestamp};
use crate::wire::Proto;
use serde::Serialize;

/// Backups of one copy of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct BackupRecord {
    /// Name that the copy keeps through moves and restores: empty for the only copy, else its first slot, or its host name.
    pub copy: String,
    /// Last due time of the schedule that needs no further attempt.
    pub due: Option<Timestamp>,
    /// Last complete backup, scheduled or not.
    pub last: Option<VolumeBackup>,
    /// Failure of the scheduled backup that is due.
    pub failure: Option<FailedBackup>,
    /// Policy of the last scheduled backup that has succeeded. Needs [`LEVEL_0_4`](super::LEVEL_0_4).
    #[serde(skip)]
    pub tried: Option<BackupPolicy>,
    /// Last report on the archive. It stays until the node has removed the replication slot.
    #[serde(skip)]
    pub archive: Option<super::LogArchive>,
    /// Time from which the archive has needed a base.
    #[serde(skip)]
    pub base_due: Option<Timestamp>,
    /// Last base of the archive that a failover has ended, with the time of that failover.
    #[serde(skip)]
    pub before_failover: Option<VolumeBackup>,
    /// Results of the rehearsals.
    #[serde(skip)]
    pub rehearsal: Option<super::Rehearsal>,
}

/// A complete backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct VolumeBackup {
    /// Instant that the snapshot shows.
    pub at: Timestamp,
    /// Name of the repository.
    pub repository: String,
    /// Id of the snapshot.
    pub snapshot: String,
    /// Milliseconds for which the services were frozen or stopped.
    pub pause_ms: u64,
    /// Problem that leaves the snapshot complete, such as a failure of the retention; empty for none.
    pub warning: String,
    /// Line of the data. This field and the following ones need [`LEVEL_0_4`](super::LEVEL_0_4).
    #[serde(skip)]
    #[proto(default)]
    pub descent: Descent,
    /// Size of the volume in the snapshot.
    #[serde(skip)]
    pub bytes: Option<u64>,
    /// The snapshot has the output of a command in place of the files.
    #[serde(skip)]
    pub is_dump: bool,
}

/// A failure of a scheduled backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct FailedBackup {
    /// End of the last attempt.
    pub at: Timestamp,
    /// Number of failed attempts in a row.
    pub attempts: u32,
    /// Error of the last attempt.
    #[proto(marked)]
    pub message: Message,
}

/// Restore of a volume. [`Self::kind`] and [`Self::owner`] interpret its flags.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct VolumeRestore {
    /// Equal for the volumes that are restored together.
    pub id: CopyId,
    /// Identity of the restored copy.
    pub copy: CopyId,
    /// Name of the repository.
    pub repository: String,
    /// Id of the snapshot; empty, like `repository`, if `source` is a copy that the node has set aside, or a present
    /// volume for the copy of a stack.
    pub snapshot: String,
    /// Instant that the snapshot shows.
    pub taken_at: Timestamp,
    /// Name of the volume, or path of the folder, in the snapshot.
    pub source: String,
    /// Node of the copy that is replaced, if there is one.
    pub from: Option<NodeId>,
    /// Node of the restored copy.
    pub to: NodeId,
    /// Current step.
    pub step: RestoreStep,
    /// Reason why the restore was undone or its switch fails, or the place of the replaced data once it is done.
    #[proto(marked)]
    pub message: Message,
    /// Stack whose rollback has started it, and decides when it switches; empty for a user's. Needs
    /// [`LEVEL_0_5`](super::LEVEL_0_5).
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// The files are on the disk, and it waits for that rollback.
    #[serde(skip)]
    pub is_filled: bool,
    /// The node replays the archived log on the snapshot, up to `taken_at`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replays: bool,
    /// The snapshot is a dump, which the node loads into an empty database.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub loads: bool,
}

/// Step of a [`VolumeRestore`]. It only moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum RestoreStep {
    /// The node writes the files beside the volume, while the tasks run.
    Filling,
    /// The tasks end.
    Stopping,
    /// The node sets its copy aside, and gives the restored one the volume's name.
    Switching,
    /// The volume has the files of the snapshot.
    Done,
    /// The volume keeps its files.
    Undone,
}

impl VolumeRestore {
    /// Returns the nodes whose copies no container may use now.
    pub fn closed_nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        let is_closing = matches!(self.step, RestoreStep::Stopping | RestoreStep::Switching);
        let other = self.from.filter(|from| *from != self.to);
        let nodes = [self.to].into_iter().chain(other);
        nodes.filter(move |_| is_closing)
    }
}

impl ClusterVolume {
    /// Returns the restore in progress.
    #[must_use]
    pub fn restoring(&self) -> Option<&VolumeRestore> {
        let last = self.last_restore.as_ref();
        last.filter(|last| last.step < RestoreStep::Done)
    }

    /// Returns the backups of the copy with this name.
    #[must_use]
    pub fn backups_of(&self, copy: &str) -> Option<&BackupRecord> {
        self.backups.iter().find(|record| record.copy == copy)
    }
}

/// Returns the beginning of a snapshot's id, as restic shows it.
#[must_use]
pub fn short_snapshot(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}
