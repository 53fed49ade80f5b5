//! The facts by which the snapshots of a database can be compared. A size alone says little about its content.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::DataFolder;
use crate::request::Snapshot;

/// The database in a folder of a snapshot.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Identity {
    pub system_id: u64,
    pub major_version: u32,
    pub wal_bytes: u64,
}

impl Identity {
    /// Returns the database of a volume that was used last. Blocks.
    pub(crate) fn find(volume: &Path) -> Option<Self> {
        let folders = DataFolder::find(volume);
        let folder = folders
            .iter()
            .max_by_key(|folder| folder.control().ok().map(|control| control.written_at))?;
        Some(Self {
            system_id: folder.control().ok()?.system_id,
            major_version: folder.text("PG_VERSION").trim().parse().ok()?,
            wal_bytes: folder.wal_bytes(),
        })
    }

    /// Returns the key in the metadata for a path of the snapshot.
    pub(crate) fn key(path: &str) -> String {
        format!("database:{path}")
    }
}

impl Snapshot {
    pub fn database(&self, path: &str) -> Option<Identity> {
        serde_json::from_str(self.metadata.get(&Identity::key(path))?).ok()
    }
}
