//! The source and the owner of a restore. Records and messages keep them as flags, which only this file interprets.

use super::{
    CopyId, CopyKind, DataCopy, Message, NodeId, ReleaseData, RestoreStep, Timestamp,
    VolumeRestore, kept_origin,
};
use crate::proto::{self, FillRequest, VolumeSnapshot};

/// Kind of data that a restore reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreSource {
    /// The files of a snapshot.
    Snapshot,
    /// A base backup, on which the node replays the WAL archive up to a time.
    PointInTime,
    /// A dump, which the node loads into an empty database.
    Dump,
    /// Files that the node has set aside, or has in its bin.
    SetAside,
    /// The present files of another volume on the node, for a clone.
    Live,
}

impl RestoreSource {
    /// Returns true if the data is in a backup repository.
    #[must_use]
    pub fn is_in_repository(self) -> bool {
        match self {
            Self::Snapshot | Self::PointInTime | Self::Dump => true,
            Self::SetAside | Self::Live => false,
        }
    }

    fn of_backup(replays: bool, is_dump: bool) -> Self {
        if replays {
            Self::PointInTime
        } else if is_dump {
            Self::Dump
        } else {
            Self::Snapshot
        }
    }

    fn of_local(name: &str) -> Self {
        match kept_origin(name) {
            Some(_) => Self::SetAside,
            None => Self::Live,
        }
    }
}

/// Operation that decides when a restore switches its volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreOwner<'a> {
    /// The restore switches as soon as its files are on the node.
    Itself,
    /// The rollback of this stack switches all its volumes together.
    Rollback(&'a str),
}

/// The data that one volume gets from a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreData {
    pub source: RestoreSource,
    /// Name of the volume, or path of the folder, at the source.
    pub name: String,
    /// Instant that the data shows.
    pub at: Timestamp,
    repository: String,
    snapshot: String,
}

impl RestoreData {
    /// Returns a volume's part of a snapshot. With `until`, the snapshot is the base backup for that time.
    #[must_use]
    pub fn of_snapshot(snapshot: &VolumeSnapshot, name: &str, until: Option<i64>) -> Self {
        let is_dump = snapshot
            .parts
            .iter()
            .any(|part| part.name == name && part.is_dump);
        Self {
            source: RestoreSource::of_backup(until.is_some(), is_dump),
            name: name.to_owned(),
            at: Timestamp(until.unwrap_or(snapshot.at)),
            repository: snapshot.repository.clone(),
            snapshot: snapshot.id.clone(),
        }
    }

    /// Returns the newest data that a ranked backup has.
    #[must_use]
    pub fn of_backup(backup: DataCopy, name: String) -> Self {
        Self {
            source: RestoreSource::of_backup(backup.until.is_some(), backup.kind == CopyKind::Dump),
            name,
            at: backup.until.unwrap_or(backup.at),
            repository: backup.repository,
            snapshot: backup.id,
        }
    }

    /// Returns files on the node itself: a present volume, or one that was set aside.
    #[must_use]
    pub fn on_node(name: &str, at: Timestamp) -> Self {
        Self {
            source: RestoreSource::of_local(name),
            name: name.to_owned(),
            at,
            repository: String::new(),
            snapshot: String::new(),
        }
    }

    /// Returns the id of the snapshot, if the data is in one.
    #[must_use]
    pub fn snapshot(&self) -> Option<&str> {
        self.source.is_in_repository().then_some(&self.snapshot)
    }

    /// Returns the record of the restore `id`, which begins to fill the new `copy` on a node.
    #[must_use]
    pub fn begin(
        &self,
        id: CopyId,
        copy: CopyId,
        to: NodeId,
        owner: RestoreOwner<'_>,
    ) -> VolumeRestore {
        VolumeRestore {
            id,
            copy,
            repository: self.repository.clone(),
            snapshot: self.snapshot.clone(),
            taken_at: self.at,
            source: self.name.clone(),
            from: None,
            to,
            step: RestoreStep::Filling,
            message: Message::default(),
            stack: match owner {
                RestoreOwner::Itself => String::new(),
                RestoreOwner::Rollback(stack) => stack.to_owned(),
            },
            is_filled: false,
            replays: self.source == RestoreSource::PointInTime,
            loads: self.source == RestoreSource::Dump,
        }
    }
}

impl From<&ReleaseData> for RestoreData {
    fn from(data: &ReleaseData) -> Self {
        Self {
            source: data.kind(),
            name: data.volume.clone(),
            at: data.taken_at,
            repository: data.repository.clone(),
            snapshot: data.snapshot.clone(),
        }
    }
}

impl From<RestoreData> for ReleaseData {
    fn from(data: RestoreData) -> Self {
        Self {
            volume: data.name,
            repository: data.repository,
            snapshot: data.snapshot,
            taken_at: data.at,
            replays: data.source == RestoreSource::PointInTime,
            is_dump: data.source == RestoreSource::Dump,
            ..Self::default()
        }
    }
}

impl ReleaseData {
    /// Returns the kind of data that a rollback would read.
    #[must_use]
    pub fn kind(&self) -> RestoreSource {
        RestoreSource::of_backup(self.replays, self.is_dump)
    }
}

impl VolumeRestore {
    /// Returns the kind of data that the restore reads.
    #[must_use]
    pub fn kind(&self) -> RestoreSource {
        if self.snapshot.is_empty() {
            return RestoreSource::of_local(&self.source);
        }
        RestoreSource::of_backup(self.replays, self.loads)
    }

    /// Returns the operation that decides when the restore switches.
    #[must_use]
    pub fn owner(&self) -> RestoreOwner<'_> {
        match self.stack.as_str() {
            "" => RestoreOwner::Itself,
            stack => RestoreOwner::Rollback(stack),
        }
    }
}

impl proto::ReleaseData {
    /// Returns the kind of data that a rollback would read.
    #[must_use]
    pub fn kind(&self) -> RestoreSource {
        RestoreSource::of_backup(self.replays, self.is_dump)
    }
}

impl proto::VolumeRestore {
    /// Returns the kind of data that the restore reads.
    #[must_use]
    pub fn kind(&self) -> RestoreSource {
        if self.snapshot.is_empty() {
            return RestoreSource::of_local(&self.source);
        }
        RestoreSource::of_backup(self.replays, self.loads)
    }
}

impl FillRequest {
    /// Returns the id of the clone that gets the volumes, if there is one.
    #[must_use]
    pub fn for_clone(&self) -> Option<&str> {
        (!self.clone_id.is_empty()).then_some(&self.clone_id)
    }

    /// Returns the kind of data that the node reads. For a point in time, other volumes may come from the same snapshot.
    #[must_use]
    pub fn kind(&self) -> RestoreSource {
        if !self.snapshot.is_empty() {
            let replays = self.copies.iter().any(|copy| copy.until.is_some());
            return RestoreSource::of_backup(replays, self.loader.is_some());
        }
        match self.for_clone() {
            Some(_) => RestoreSource::Live,
            None => RestoreSource::SetAside,
        }
    }
}
