//! Closed copies of stacks: those of `stack clone`, and the rehearsals of backups. They need [`LEVEL_0_5`](super::LEVEL_0_5).

use super::{CopyId, Message, NodeId, Route, Timestamp};
use crate::text::{ago, format_duration, format_timestamp};
use crate::wire::Proto;
use serde::Serialize;

/// Label of a copy's volumes. Its value is [`StackClone::id`].
pub const CLONE_LABEL: &str = "clusterd.copy";

/// Marks the stack of the record's name as a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct StackClone {
    /// Distinguishes it from earlier copies of the same name.
    pub id: CopyId,
    /// Name of the original stack.
    pub source: String,
    /// Current step.
    pub step: CloneStep,
    /// Time of the data.
    pub data_at: Timestamp,
    /// Time at which the leader removes it.
    pub expires_at: Timestamp,
    /// Short names of the services that are left out.
    pub without: Vec<String>,
    /// Host and limits of all its routes; absent for none.
    pub route: Option<Route>,
    /// All volumes that its services may mount.
    pub volumes: Vec<ClonedVolume>,
    /// Volumes of the source whose backups it proves; empty for a user's copy.
    pub rehearsed: Vec<String>,
    /// Node of a rehearsal.
    pub node: Option<NodeId>,
    /// Milliseconds that the data took; absent until it is complete.
    pub restore_ms: Option<u64>,
    /// A user may have worked on its volumes, so they go to the bin.
    #[serde(skip)]
    pub is_used: bool,
    /// Reason for an early removal.
    #[proto(marked)]
    pub failure: Message,
}

/// Step of a [`StackClone`]. It only moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum CloneStep {
    /// Restores fill the volumes, and all tasks wait.
    Filling,
    /// The services start and run.
    Running,
    /// The stack is removed, and its volumes follow.
    Removing,
    /// Only the name is left, so that a deploy onto it makes no open stack.
    Expired,
}

/// A volume of a [`StackClone`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct ClonedVolume {
    /// Name in the copy.
    pub name: String,
    /// Volume or folder of the source; empty if a deploy has added it.
    pub source: String,
    /// Identity that its restore gives it; absent if it starts empty.
    pub copy: Option<CopyId>,
}

impl StackClone {
    /// Returns true unless a user has made it.
    #[must_use]
    pub fn is_rehearsal(&self) -> bool {
        !self.rehearsed.is_empty()
    }

    /// Returns true for the name of one of its volumes.
    #[must_use]
    pub fn has_volume(&self, name: &str) -> bool {
        self.volumes.iter().any(|volume| volume.name == name)
    }

    /// Returns its origin and its end, for lists.
    #[must_use]
    pub fn describe(&self, now: Timestamp) -> [String; 2] {
        let left_s = (self.expires_at.0 - now.0).max(0) / 1_000;
        let rounded_s = if left_s < 3_600 {
            left_s
        } else {
            (left_s + 1_800) / 3_600 * 3_600
        };
        match self.is_rehearsal() {
            true => [
                format!("{} (rehearsal)", self.source),
                "after its check".into(),
            ],
            false => [
                format!("{} at {}", self.source, format_timestamp(self.data_at.0)),
                format!("in {}", format_duration(rounded_s)),
            ],
        }
    }
}

/// Results of the rehearsals of a volume's backups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct Rehearsal {
    /// Start of the last attempt; absent while one is due at once.
    pub tried_at: Option<Timestamp>,
    /// Number of attempts in a row that could not run.
    pub skipped: u32,
    /// Reason why the last attempt has proven nothing; empty after a success.
    #[proto(marked)]
    pub failure: Message,
    /// The rehearsal has run and failed.
    pub is_fault: bool,
    /// Last success.
    pub proof: Option<BackupProof>,
}

/// A successful rehearsal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct BackupProof {
    /// End of the rehearsal.
    pub at: Timestamp,
    /// Milliseconds that the restore of the stack's volumes took.
    pub restore_ms: u64,
    /// Host name of its node.
    pub node: String,
}

impl BackupProof {
    /// Returns a text such as `proven 2 days ago, restored in 40 seconds`.
    #[must_use]
    pub fn text(&self, now: Timestamp) -> String {
        let seconds = i64::try_from(self.restore_ms.div_ceil(1_000)).unwrap_or(i64::MAX);
        let now = jiff::Timestamp::from_millisecond(now.0).unwrap_or_default();
        format!(
            "proven {}, restored in {}",
            ago(self.at.0, now),
            format_duration(seconds)
        )
    }
}
