//! State that all builds of a node share.

use crate::cache_folders::CacheFolders;
use crate::error::{Error, Result};
use crate::scratch::Scratch;
use crate::step_cache::StepCache;
use images::{Digest, Store};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use support::disk_space::Share;

/// Maximum number of remembered digests.
const DIGESTS_MAX: usize = 4096;
/// Maximum size of all cache mounts after a build.
const CACHE_MOUNTS: Share = Share {
    percent: 10,
    bytes_max: 10 << 30,
};
/// Maximum size of all copies of clients' folders after a build.
const CONTEXTS: Share = Share {
    percent: 5,
    bytes_max: 5 << 30,
};

pub(crate) struct Workspace {
    pub images: Store,
    pub steps: StepCache,
    pub cache_mounts: CacheFolders,
    /// Copies of clients' folders.
    pub contexts: CacheFolders,
    /// Each build that runs holds a clone.
    pub running: std::sync::Arc<()>,
    /// Digests of files in images and in versions of contexts, which never change.
    digests: Mutex<BTreeMap<Digest, Digest>>,
    tmp: PathBuf,
    next_scratch: AtomicU64,
}

impl Workspace {
    pub fn open(dir: &Path, images: Store) -> Self {
        let tmp = dir.join("tmp");
        for entry in fs::read_dir(&tmp).into_iter().flatten().flatten() {
            drop(Scratch(entry.path()));
        }
        Self {
            images,
            steps: StepCache {
                dir: dir.join("steps"),
            },
            cache_mounts: CacheFolders::new(dir.join("mounts")),
            contexts: CacheFolders::new(dir.join("contexts")),
            digests: Mutex::default(),
            running: Default::default(),
            tmp,
            // Names differ from those of folders that couldn't be removed.
            next_scratch: jiff::Timestamp::now()
                .as_microsecond()
                .unsigned_abs()
                .into(),
        }
    }

    /// Creates a temporary folder. Only root may enter it, because it may contain setuid programs.
    pub fn scratch(&self) -> Result<Scratch> {
        let path = self.temporary_path();
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path)
            .map_err(Error::io("create", &path))?;
        Ok(Scratch(path))
    }

    fn temporary_path(&self) -> PathBuf {
        let number = self.next_scratch.fetch_add(1, Ordering::Relaxed);
        self.tmp.join(number.to_string())
    }

    /// Deletes a folder of the cache, also on a full disk. Returns false if it is in use or gone.
    pub fn remove_folder(&self, folders: &CacheFolders, name: Digest) -> Result<bool> {
        let created = DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.tmp);
        created.map_err(Error::io("create", &self.tmp))?;
        let trash = self.temporary_path();
        let is_moved = folders.remove(name, &trash)?;
        if is_moved {
            drop(Scratch(trash));
        }
        Ok(is_moved)
    }

    /// Returns the remembered digest for a key, or computes it.
    pub fn digest(&self, key: Digest, compute: impl FnOnce() -> Result<Digest>) -> Result<Digest> {
        let digests = || self.digests.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(digest) = digests().get(&key) {
            return Ok(*digest);
        }
        let digest = compute()?;
        let mut digests = digests();
        if digests.len() >= DIGESTS_MAX {
            digests.clear();
        }
        digests.insert(key, digest);
        Ok(digest)
    }

    /// Removes the cache entries of deleted images, and the folders beyond their limits.
    pub fn collect(&self) -> Result<()> {
        self.steps
            .retain(|image| self.images.describe(&image.to_string()).is_ok());
        for (folders, share) in [
            (&self.cache_mounts, CACHE_MOUNTS),
            (&self.contexts, CONTEXTS),
        ] {
            for name in folders.beyond(share.of(&self.tmp)) {
                self.remove_folder(folders, name)?;
            }
        }
        Ok(())
    }
}
