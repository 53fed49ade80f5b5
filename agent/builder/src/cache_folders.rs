//! Folders that outlive a build: those of `RUN --mount=type=cache`, and the copies of clients' folders.
//!
//! Each one is `NAME/data`. The file `NAME/size` has its size after the last use, and the time of that use.
//! `NAME/description` says what it is for.

use crate::error::{Error, Result};
use images::Digest;
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use support::disk_space;
use tokio_util::sync::CancellationToken;

pub(crate) const DATA: &str = "data";
const SIZE: &str = "size";
const DESCRIPTION: &str = "description";
/// Interval at which a waiting step checks for cancellation.
const CANCEL_CHECK: Duration = Duration::from_millis(100);
/// Maximum number of folders after an eviction.
const FOLDERS_MAX: usize = 500;

pub(crate) struct CacheFolders {
    dir: PathBuf,
    uses: Mutex<Vec<Use>>,
    released: Condvar,
    /// Held while a folder gets its first content.
    creating: Mutex<()>,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Use {
    pub name: Digest,
    pub is_exclusive: bool,
}

/// Folders that a build is using.
pub(crate) struct Lease<'a> {
    folders: &'a CacheFolders,
    uses: Vec<Use>,
    /// Size of the only folder, if its user knows it.
    pub bytes: Option<u64>,
}

/// State of one folder.
pub(crate) struct Usage {
    pub name: Digest,
    pub description: String,
    pub bytes: u64,
    pub used_at: SystemTime,
    pub is_in_use: bool,
}

impl CacheFolders {
    pub fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            uses: Mutex::default(),
            released: Condvar::new(),
            creating: Mutex::default(),
        }
    }

    /// Waits until all folders are available. Takes them at once, so that two steps can't wait for each other.
    pub fn lease(&self, wanted: Vec<Use>, cancel: &CancellationToken) -> Result<Lease<'_>> {
        let conflicts = |other: &Use| {
            wanted
                .iter()
                .any(|own| own.name == other.name && (own.is_exclusive || other.is_exclusive))
        };
        let mut uses = self.uses();
        while uses.iter().any(conflicts) {
            if cancel.is_cancelled() {
                return Err(Error::Cancelled);
            }
            (uses, _) = self
                .released
                .wait_timeout(uses, CANCEL_CHECK)
                .unwrap_or_else(PoisonError::into_inner);
        }
        uses.extend_from_slice(&wanted);
        Ok(Lease {
            folders: self,
            uses: wanted,
            bytes: None,
        })
    }

    /// Takes the first folder for a key that no other build is using. Returns its name too.
    pub fn lease_any(&self, key: &str) -> (Digest, Lease<'_>) {
        let mut uses = self.uses();
        let mut name = Digest::of(key.as_bytes());
        while uses.iter().any(|other| other.name == name) {
            name = Digest::of(name.hex().as_bytes());
        }
        let own = Use {
            name,
            is_exclusive: true,
        };
        uses.push(own.clone());
        let lease = Lease {
            folders: self,
            uses: vec![own],
            bytes: None,
        };
        (name, lease)
    }

    /// Creates a leased folder if it is missing, and returns the path that contains [`DATA`]. `fill` gets the empty data.
    pub fn create(
        &self,
        name: Digest,
        description: &str,
        fill: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let dir = self.dir.join(name.hex());
        let _creating = self.creating.lock().unwrap_or_else(PoisonError::into_inner);
        if !dir.join(DATA).exists() {
            let new = dir.join("new");
            // Exists only after an interrupted attempt.
            let _ = fs::remove_dir_all(&new);
            // Only root may enter, because the data may contain setuid programs.
            let created = fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&new);
            created
                .and_then(|()| fs::write(dir.join(DESCRIPTION), description))
                .map_err(Error::io("create", &new))?;
            fill(&new)?;
            fs::rename(&new, dir.join(DATA)).map_err(Error::io("create", &dir))?;
        }
        Ok(dir)
    }

    /// Returns all folders, most recently used first.
    pub fn list(&self) -> Vec<Usage> {
        let uses = self.uses().clone();
        let usage = |entry: fs::DirEntry| {
            let (name, dir) = (
                Digest::from_hex(entry.file_name().to_str()?).ok()?,
                entry.path(),
            );
            let is_in_use = uses.iter().any(|used| used.name == name);
            let size = fs::read_to_string(dir.join(SIZE)).ok();
            let used_at = dir.join(SIZE).metadata().or_else(|_| dir.metadata());
            Some(Usage {
                name,
                description: fs::read_to_string(dir.join(DESCRIPTION)).unwrap_or_default(),
                bytes: size.and_then(|text| text.parse().ok()).unwrap_or_else(|| {
                    if is_in_use {
                        0
                    } else {
                        disk_space::total(&dir)
                    }
                }),
                used_at: used_at.and_then(|meta| meta.modified()).ok()?,
                is_in_use,
            })
        };
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let mut all: Vec<Usage> = entries.filter_map(usage).collect();
        all.sort_by_key(|usage| std::cmp::Reverse(usage.used_at));
        all
    }

    /// Returns the least recently used folders beyond a total size, or beyond the maximum number.
    pub fn beyond(&self, bytes_max: u64) -> Vec<Digest> {
        let (mut bytes, mut count, mut beyond) = (0, 0, Vec::new());
        for usage in self.list() {
            if bytes + usage.bytes < bytes_max && count < FOLDERS_MAX {
                (bytes, count) = (bytes + usage.bytes, count + 1);
            } else {
                beyond.push(usage.name);
            }
        }
        beyond
    }

    /// Renames a folder to `trash`. Returns false if it is in use or gone.
    pub fn remove(&self, name: Digest, trash: &Path) -> Result<bool> {
        let (uses, dir) = (self.uses(), self.dir.join(name.hex()));
        if uses.iter().any(|used| used.name == name) || !dir.exists() {
            return Ok(false);
        }
        fs::rename(&dir, trash).map_err(Error::io("remove", &dir))?;
        Ok(true)
    }

    fn uses(&self) -> MutexGuard<'_, Vec<Use>> {
        self.uses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        for own in &self.uses {
            let dir = self.folders.dir.join(own.name.hex());
            let bytes = self.bytes.unwrap_or_else(|| disk_space::total(&dir));
            // Without the file, `list` measures the folder.
            let _ = fs::write(dir.join(SIZE), bytes.to_string());
            let mut uses = self.folders.uses();
            if let Some(at) = uses.iter().position(|other| other == own) {
                uses.swap_remove(at);
            }
        }
        self.folders.released.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_kept_while_in_use_or_within_the_limit() {
        let [dir, trash] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let folders = CacheFolders::new(dir.path().into());
        let evict = |bytes_max| {
            for name in folders.beyond(bytes_max) {
                folders.remove(name, trash.path()).unwrap();
            }
        };
        let (name, lease) = folders.lease_any("a");
        assert_ne!(folders.lease_any("a").0, name);
        let data = folders.create(name, "", |_| Ok(())).unwrap().join(DATA);
        fs::write(data.join("file"), [1; 10_000]).unwrap();
        let cancel = CancellationToken::new();
        cancel.cancel();
        let shared = Use {
            name,
            is_exclusive: false,
        };
        assert!(folders.lease(vec![shared], &cancel).is_err());
        evict(0);
        drop(lease);
        evict(1 << 30);
        assert!(data.exists());
        evict(10_000);
        assert!(!data.exists());
    }
}
