//! State shared by all handles of a store: the index, locks and garbage collection.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime};

use nix::fcntl::Flock;

use super::blobs::{blob_path, names_in};
use super::documents::RecentDocuments;
use super::image_info::ImageInfo;
use super::index::{ImageRecord, Index, seconds};
use super::layer_locks::LayerLocks;
use super::reserve;
use super::temp_dir::TempDir;
use crate::digest::{Digest, ImageId};
use crate::error::{Error, Result};

pub(crate) struct Inner {
    pub(crate) dir: PathBuf,
    /// Keeps other processes from opening the store.
    _lock: Flock<File>,
    state: Mutex<State>,
    /// Locks by chain id. Each layer is downloaded and unpacked only once at a time.
    pub(crate) layer_locks: LayerLocks,
    pub(super) recent_documents: RecentDocuments,
    /// Held while an image is packed again, so that layers that images share are read once.
    pub(super) repacking: Mutex<()>,
    temp_dirs: AtomicU64,
}

struct State {
    index: Index,
    /// Unpacked sizes of all layers in bytes, by chain id. Includes layers that the index doesn't refer to yet.
    layer_bytes: HashMap<Digest, u64>,
    /// Number of loads and pulls in progress.
    ingests: usize,
    /// Set when files may have become garbage since the last collection.
    may_have_garbage: bool,
    /// Time until which others may reuse the result of a lookup.
    reused_until: Instant,
}

impl Inner {
    pub(super) fn new(dir: PathBuf, lock: Flock<File>, index: Index) -> Self {
        let layer_bytes = index
            .images
            .values()
            .flat_map(|record| &record.layers)
            .filter(|layer| dir.join("recipes").join(layer.chain_id.hex()).exists())
            .map(|layer| (layer.chain_id, layer.bytes))
            .collect();
        Self {
            dir,
            _lock: lock,
            state: Mutex::new(State {
                index,
                layer_bytes,
                ingests: 0,
                may_have_garbage: true,
                reused_until: Instant::now(),
            }),
            layer_locks: LayerLocks::default(),
            recent_documents: RecentDocuments::default(),
            repacking: Mutex::default(),
            temp_dirs: AtomicU64::new(0),
        }
    }

    /// Returns the result of `read` on the current index.
    pub(super) fn read<T>(&self, read: impl FnOnce(&Index) -> T) -> T {
        read(&self.state().index)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Changes replace the whole index, so a panic can't leave a partial one.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the index, first on disk and then in memory.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Index) -> Result<T>) -> Result<T> {
        let mut state = self.state();
        let mut index = state.index.clone();
        let result = change(&mut index)?;
        match index.write(&self.dir) {
            Err(Error::DiskFull { .. }) if reserve::release(&self.dir) => index.write(&self.dir)?,
            written => written?,
        }
        state.index = index;
        state.may_have_garbage = true;
        drop(state);
        self.outwait_reuse();
        Ok(result)
    }

    pub(super) fn allow_reuse(&self, until: Instant) {
        let mut state = self.state();
        state.reused_until = state.reused_until.max(until);
    }

    /// Waits until the lookups from before a change have expired.
    pub(super) fn outwait_reuse(&self) {
        let until = self.state().reused_until;
        std::thread::sleep(until.saturating_duration_since(Instant::now()));
    }

    /// Changes the index without writing it.
    pub(super) fn change_in_memory<T>(&self, change: impl FnOnce(&mut Index) -> T) -> T {
        change(&mut self.state().index)
    }

    /// Syncs the files of committed images, then changes the index, which lists these images from now on.
    pub(super) fn sync_and_change<T>(
        &self,
        change: impl FnOnce(&mut Index) -> Result<T>,
    ) -> Result<T> {
        let synced = self.read(|index| index.unsynced.clone());
        if !synced.is_empty() {
            self.sync_files()?;
        }
        self.change(|index| {
            index.unsynced.retain(|id| !synced.contains(id));
            change(index)
        })
    }

    pub(super) fn sync_files(&self) -> Result<()> {
        let folder = File::open(&self.dir).map_err(Error::io("open", &self.dir))?;
        nix::unistd::syncfs(&folder).map_err(Error::os("sync", &self.dir))
    }

    /// Records the use of an image. Returns false if the store doesn't have it.
    pub(super) fn touch(&self, id: ImageId) -> bool {
        let mut state = self.state();
        let Some(record) = state.index.images.get_mut(&id) else {
            return false;
        };
        record.last_used_s = seconds(SystemTime::now());
        true
    }

    pub(super) fn recipe_path(&self, chain_id: &Digest) -> PathBuf {
        self.dir.join("recipes").join(chain_id.hex())
    }

    pub(crate) fn layer_path(&self, chain_id: &Digest) -> PathBuf {
        self.dir.join("layers").join(chain_id.hex())
    }

    pub(crate) fn blob_path(&self, digest: &Digest) -> PathBuf {
        blob_path(&self.dir, digest)
    }

    /// Returns the unpacked size of a layer in bytes, or `None` if the store doesn't have it.
    pub(crate) fn layer_bytes(&self, chain_id: &Digest) -> Option<u64> {
        self.state().layer_bytes.get(chain_id).copied()
    }

    pub(crate) fn layer_added(&self, chain_id: Digest, bytes: u64) {
        self.state().layer_bytes.insert(chain_id, bytes);
    }

    fn temp_path(&self) -> PathBuf {
        let number = self.temp_dirs.fetch_add(1, Ordering::Relaxed);
        self.dir.join("tmp").join(number.to_string())
    }

    /// Creates a temporary folder.
    pub(crate) fn temp_dir(&self) -> Result<TempDir> {
        let path = self.temp_path();
        DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .map_err(Error::io("create", &path))?;
        Ok(TempDir::adopt(path))
    }

    /// Registers a load or pull. Pauses garbage collection until it ends.
    pub(crate) fn ingest(self: &Arc<Self>) -> Ingest {
        self.state().ingests += 1;
        Ingest {
            inner: self.clone(),
        }
    }

    /// Writes a manifest or config. `commit` syncs it.
    pub(crate) fn put_blob(&self, digest: &Digest, bytes: &[u8]) -> Result<()> {
        let temp = self.temp_dir()?;
        let (from, to) = (temp.path().join("blob"), self.blob_path(digest));
        fs::write(&from, bytes).map_err(Error::io("write", &from))?;
        fs::rename(&from, &to).map_err(Error::io("create", &to))
    }

    /// Syncs the disk, then adds images to the index. Their blobs and layers must be in place.
    pub(crate) fn commit(&self, images: Vec<(ImageId, ImageRecord)>) -> Result<Vec<ImageInfo>> {
        self.sync_files()?;
        let ids: Vec<ImageId> = images.iter().map(|(id, _)| *id).collect();
        self.change(|index| {
            for (id, record) in images {
                index.add(id, record);
            }
            Ok(ids
                .iter()
                .filter_map(|id| {
                    index
                        .images
                        .get(id)
                        .map(|record| ImageInfo::new(*id, record, index))
                })
                .collect())
        })
    }

    /// Removes blobs and layers that the index doesn't refer to. Does nothing while a load or pull is in progress.
    pub(super) fn collect_garbage(&self) -> Result<()> {
        let garbage = {
            let mut state = self.state();
            if !state.may_have_garbage || state.ingests > 0 {
                return Ok(());
            }
            state.may_have_garbage = false;
            let (blobs, layers) = (state.index.blobs(), state.index.layers());
            state
                .layer_bytes
                .retain(|chain_id, _| layers.contains(&chain_id.hex()));
            let mut folders = layers.clone();
            for layer in &layers {
                let target = fs::read_link(self.dir.join("layers").join(layer));
                folders.extend(target.map(|name| name.to_string_lossy().into_owned()));
            }
            let mut paths = Vec::new();
            for (folder, keep) in [
                ("blobs/sha256", &blobs),
                ("recipes", &layers),
                ("layers", &folders),
            ] {
                let folder = self.dir.join(folder);
                let unused = names_in(&folder)?
                    .into_iter()
                    .filter(|name| !keep.contains(name));
                paths.extend(unused.map(|name| folder.join(name)));
            }
            // Moved while the lock is held, and deleted after its release.
            let mut garbage = Vec::new();
            for from in paths {
                let to = self.temp_path();
                fs::rename(&from, &to).map_err(Error::io("remove", &from))?;
                garbage.push(TempDir::adopt(to));
            }
            garbage
        };
        drop(garbage);
        reserve::allocate(&self.dir);
        Ok(())
    }
}

/// Load or pull in progress. Held by all its threads.
pub(crate) struct Ingest {
    pub(crate) inner: Arc<Inner>,
}

impl Drop for Ingest {
    fn drop(&mut self) {
        {
            let mut state = self.inner.state();
            state.ingests -= 1;
            // Set in any case, because a collection without garbage is cheap.
            state.may_have_garbage = true;
        }
        if let Err(error) = self.inner.collect_garbage() {
            tracing::warn!(
                error = error.full(),
                "unused image files remain until the next start"
            );
        }
    }
}
