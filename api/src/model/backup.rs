//! Scheduled backups: their settings and their results.

use super::{NodeId, Timestamp};
use crate::wire::Proto;
use std::fmt;

/// Settings of the scheduled backups.
#[derive(Clone, Default, PartialEq, Eq, Proto)]
pub struct BackupSchedule {
    /// Interval in milliseconds.
    pub every_ms: u64,
    /// Number of backup files that each manager keeps.
    pub keep: u32,
    /// Folder on the leader.
    pub dir: String,
    /// Salt of the key derivation.
    pub salt: Vec<u8>,
    /// Memory for Argon2id in KiB.
    pub memory_kib: u32,
    /// Number of passes of Argon2id.
    pub passes: u32,
    /// Number of lanes of Argon2id.
    pub lanes: u32,
    /// Encryption key, derived from the passphrase. The passphrase itself is not stored.
    pub key: Vec<u8>,
    /// Name of the repository that replaces the folder and the key; empty for none.
    pub repository: String,
}

impl fmt::Debug for BackupSchedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the key and its salt.
        f.debug_struct("BackupSchedule")
            .field("every_ms", &self.every_ms)
            .field("keep", &self.keep)
            .field("dir", &self.dir)
            .field("repository", &self.repository)
            .finish_non_exhaustive()
    }
}

/// Record of a backup that was written.
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct BackupNote {
    /// Time of the backup.
    pub at: Timestamp,
    /// Node that has the file.
    pub node: NodeId,
    /// Path of the file.
    pub path: String,
    /// Size of the file in bytes.
    pub bytes: u64,
    /// Revision of the state in the backup.
    pub revision: u64,
    /// Name of the repository, if `path` is the id of a snapshot; else empty.
    pub repository: String,
    /// Files or images that the snapshot lacks, or a failure to remove old ones; empty for none.
    pub warning: String,
}

/// Record of a scheduled backup that failed.
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct BackupFailure {
    /// Time of the attempt.
    pub at: Timestamp,
    /// Node that tried.
    pub node: NodeId,
    /// Error message.
    pub why: String,
}
