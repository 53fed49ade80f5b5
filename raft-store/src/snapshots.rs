//! The directory of snapshots. The last two are kept.
//!
//! A snapshot is written to a temporary file, synced and renamed, and the directory is synced: after a crash it is
//! whole or not there.

use crate::disk::{self, path_error};
use crate::reserve::Reserve;
use crate::snapshot_file::{self, Snapshot};
use crate::types::{SnapshotMeta, index_or_zero};
use disk_encryption::DataKey;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Name of the directory, beside the log's.
pub(crate) const DIR: &str = "snapshots";
const KEPT: usize = 2;
const EXTENSION: &str = "snap";
const UNFINISHED: &str = "new";

/// The directory of snapshots. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Snapshots {
    dir: PathBuf,
    key: DataKey,
    reserve: Reserve,
    /// Held while a snapshot is written: this manager's own, or one from the leader.
    writing: Arc<Mutex<()>>,
    /// Files that turned out to be damaged when they were read.
    damaged: Arc<Mutex<BTreeSet<PathBuf>>>,
}

/// Encoded state of a snapshot, in memory or still in its file. openraft asks for the newest snapshot while the state
/// machine waits, and the data may be some hundred MB.
#[derive(Debug)]
pub struct SnapshotData(Source);

#[derive(Debug)]
enum Source {
    Memory(Vec<u8>),
    /// The open file stays readable after its removal.
    File(PathBuf, File, Snapshots),
}

impl From<Vec<u8>> for SnapshotData {
    fn from(data: Vec<u8>) -> Self {
        Self(Source::Memory(data))
    }
}

impl SnapshotData {
    /// Reads all of the data.
    ///
    /// # Errors
    /// When the file can't be read or is damaged. The next request for a snapshot then gets an older one.
    pub async fn load(self) -> io::Result<Vec<u8>> {
        let (path, mut file, snapshots) = match self.0 {
            Source::Memory(data) => return Ok(data),
            Source::File(path, file, snapshots) => (path, file, snapshots),
        };
        let work = move || {
            let mut bytes = Vec::new();
            let read = file
                .rewind()
                .and_then(|()| file.read_to_end(&mut bytes))
                .map_err(|e| path_error(e, "read", &path));
            let snapshot = read.and_then(|_| snapshot_file::parse(&path, &bytes, &snapshots.key));
            snapshot.map(|snapshot| snapshot.data).inspect_err(|error| {
                tracing::error!(%error, "trying an older snapshot");
                snapshots.damaged().insert(path);
            })
        };
        tokio::task::spawn_blocking(work)
            .await
            .map_err(io::Error::other)?
    }
}

impl Snapshots {
    /// Opens or creates the directory, and removes files that a crash left unfinished.
    pub fn open(dir: PathBuf, key: DataKey) -> io::Result<Self> {
        disk::create_dir(&dir)?;
        for entry in fs::read_dir(&dir).map_err(|e| path_error(e, "list", &dir))? {
            let path = entry?.path();
            if path.extension().is_some_and(|e| e == UNFINISHED) {
                fs::remove_file(&path).map_err(|e| path_error(e, "remove", &path))?;
            }
        }
        Ok(Self {
            dir,
            key,
            reserve: Reserve::default(),
            writing: Arc::default(),
            damaged: Arc::default(),
        })
    }

    /// Returns the directory of a store with a reserve, in which a snapshot waits while the disk is full.
    pub fn with_reserve(self, reserve: Reserve) -> Self {
        Self { reserve, ..self }
    }

    /// Lists the snapshot files, newest first.
    pub fn files(&self) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.dir).map_err(|e| path_error(e, "list", &self.dir))? {
            let path = entry?.path();
            if path.extension().is_some_and(|e| e == EXTENSION) {
                files.push(path);
            }
        }
        // The name is the log index, padded to a fixed length.
        files.sort();
        files.reverse();
        Ok(files)
    }

    /// Reads the newest undamaged snapshot. Also returns the errors of the damaged newer ones.
    ///
    /// # Errors
    /// When a file can't be read, or has a newer format.
    pub fn newest(&self) -> io::Result<(Option<Snapshot>, Vec<io::Error>)> {
        let mut errors = Vec::new();
        for path in self.files()? {
            match snapshot_file::read(&path, &self.key) {
                Ok(snapshot) => return Ok((Some(snapshot), errors)),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    tracing::error!(%error, "trying an older snapshot");
                    // Recorded for `newest_unread`, which may find the file's beginning undamaged.
                    self.damaged().insert(path);
                    errors.push(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok((None, errors))
    }

    /// Returns the newest snapshot without reading its data. Damage to the data shows only in [`SnapshotData::load`].
    pub fn newest_unread(&self) -> io::Result<Option<(SnapshotMeta, SnapshotData)>> {
        for path in self.files()? {
            if self.damaged().contains(&path) {
                continue;
            }
            match snapshot_file::read_meta(&path, &self.key) {
                Ok((meta, file)) => {
                    let data = SnapshotData(Source::File(path, file, self.clone()));
                    return Ok(Some((meta, data)));
                }
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    tracing::error!(%error, "trying an older snapshot");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    fn damaged(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.damaged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes a snapshot, then removes all but the last two. Damaged ones are removed first.
    pub fn write(&self, meta: &SnapshotMeta, data: &[u8]) -> io::Result<()> {
        self.reserve
            .write_when_there_is_room(data.len() as u64, || self.write_now(meta, data))
    }

    fn write_now(&self, meta: &SnapshotMeta, data: &[u8]) -> io::Result<()> {
        let _one_at_a_time = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let index = index_or_zero(meta.last_log_id.as_ref());
        let path = self.dir.join(format!("{index:020}.{EXTENSION}"));
        let unfinished = path.with_extension(UNFINISHED);
        let written = snapshot_file::write(&unfinished, &self.key, meta, data)
            .and_then(|()| fs::rename(&unfinished, &path))
            .and_then(|()| disk::sync_dir(&self.dir));
        if let Err(error) = written {
            // Frees its space on a full disk.
            let _ = fs::remove_file(&unfinished);
            return Err(path_error(error, "write the snapshot", &path));
        }
        self.damaged().remove(&path);
        self.remove_old(&path)
    }

    /// Keeps `newest` and the newest undamaged files besides it.
    fn remove_old(&self, newest: &Path) -> io::Result<()> {
        let mut kept = 1;
        for path in self.files()?.into_iter().filter(|path| path != newest) {
            if kept < KEPT && snapshot_file::read(&path, &self.key).is_ok() {
                kept += 1;
            } else {
                fs::remove_file(&path).map_err(|e| path_error(e, "remove", &path))?;
                self.damaged().remove(&path);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "snapshots_tests.rs"]
mod tests;
