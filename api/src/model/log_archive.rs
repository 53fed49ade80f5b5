//! Archives of PostgreSQL's write-ahead log, and the times to which they let a database return.
//!
//! An archive is the log that one replication slot has held. Each snapshot that contains the slot is a base of that archive.

use super::{CopyId, Message, Timestamp};
use crate::proto::{ArchivedLog, VolumeSnapshot};
use crate::text::format_timestamp;
use crate::wire::Proto;
use serde::Serialize;

/// Stands for the end of an archive in place of a time.
pub const LATEST: i64 = i64::MAX;

/// Milliseconds for which a failover waits for the rest of an archive.
pub const CATCH_UP_MS: u64 = 20_000;

/// State of a copy's archive, as its node reports it. Needs [`LEVEL_0_5`](super::LEVEL_0_5).
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct LogArchive {
    /// Line of the data. Each restore and promotion begins a new archive.
    pub line: Option<CopyId>,
    /// Name of the repository.
    pub repository: String,
    /// Identity; empty until the database has its slot.
    pub id: String,
    /// Newest base from which the log has no gap; empty for none.
    pub base: String,
    /// Time of the oldest such base.
    pub since: Option<Timestamp>,
    /// Time at which the previous archive of this line lost its slot, its base or a part of its log.
    pub broken_at: Option<Timestamp>,
    /// Reason why the upload is late; empty while it keeps up.
    #[proto(marked)]
    pub trouble: Message,
    /// `trouble` says why the volume has no database that can be archived.
    pub is_unsuitable: bool,
    /// The repository's files are gone. Needs [`LEVEL_0_6`](super::LEVEL_0_6), like the next field.
    pub is_emptied: bool,
    /// Problems that don't stop the uploads.
    pub warnings: Vec<String>,
}

impl LogArchive {
    /// Returns true if a restore would lack only the last seconds.
    #[must_use]
    pub fn is_following(&self) -> bool {
        !self.base.is_empty() && self.trouble.is_empty() && !self.is_emptied
    }
}

impl VolumeSnapshot {
    /// Returns the log that follows a volume's part.
    #[must_use]
    pub fn log(&self, name: &str) -> Option<&ArchivedLog> {
        self.parts
            .iter()
            .find(|part| part.name == name)?
            .log
            .as_ref()
    }

    /// Returns a time after all commits in the snapshot. The freeze begins at `at`, and takes a moment.
    #[must_use]
    pub fn frozen_at(&self) -> i64 {
        self.at.saturating_add_unsigned(self.pause_ms.min(1_000))
    }

    /// Returns the end of a volume's archive, if that is later than the snapshot.
    #[must_use]
    pub fn log_end(&self, name: &str) -> Option<i64> {
        Some(self.log(name)?.last).filter(|last| *last > self.frozen_at())
    }
}

/// Whole seconds to which a database can return, in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct RestoreWindow {
    /// First second.
    pub from: i64,
    /// Last second that the repository has.
    pub until: i64,
    /// The window extends to the present.
    pub growing: bool,
}

impl RestoreWindow {
    /// Returns the start of a base's window.
    #[must_use]
    pub fn first_second(base: &VolumeSnapshot) -> i64 {
        base.frozen_at().saturating_add(999) / 1_000 * 1_000
    }

    /// Returns the window of a volume's part of a snapshot, if it has one.
    #[must_use]
    pub fn of(snapshot: &VolumeSnapshot, name: &str) -> Option<Self> {
        let log = snapshot.log(name)?;
        let (from, until) = (Self::first_second(snapshot), log.until / 1_000 * 1_000);
        (from <= until || log.is_growing).then(|| Self {
            from,
            until: until.max(from),
            growing: log.is_growing,
        })
    }

    /// Returns the windows of a volume without overlaps, the oldest first.
    #[must_use]
    pub fn all(snapshots: &[VolumeSnapshot], name: &str) -> Vec<Self> {
        let mut all = Vec::from_iter(
            snapshots
                .iter()
                .filter_map(|snapshot| Self::of(snapshot, name)),
        );
        all.sort();
        all.dedup_by(|next, first| {
            let overlaps = next.from <= first.until.saturating_add(1_000);
            if overlaps {
                first.until = first.until.max(next.until);
                first.growing |= next.growing;
            }
            overlaps
        });
        all
    }

    /// Returns a text such as `from 2026-01-02T03:04:05Z to now`.
    #[must_use]
    pub fn text(&self) -> String {
        let until = if self.growing {
            "now".into()
        } else {
            format_timestamp(self.until)
        };
        format!("from {} to {until}", format_timestamp(self.from))
    }
}

/// Returns a clause with the times before and after `at` to which a volume can return.
#[must_use]
pub fn nearest_times(snapshots: &[VolumeSnapshot], name: &str, at: i64) -> String {
    let windows = RestoreWindow::all(snapshots, name);
    let before = windows
        .iter()
        .map(|window| window.until)
        .rfind(|until| *until < at);
    let after = windows
        .iter()
        .map(|window| window.from)
        .find(|from| *from > at);
    match (before.map(format_timestamp), after.map(format_timestamp)) {
        (Some(before), Some(after)) => {
            format!("the nearest times that work are {before} and {after}")
        }
        (Some(only), None) | (None, Some(only)) => format!("the nearest time that works is {only}"),
        (None, None) => "only whole snapshots can be restored, with --snapshot".into(),
    }
}
