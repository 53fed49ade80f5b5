//! The public handle of the store.

use std::fs::{self, DirBuilder, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::blobs::{names_in, read_blob, read_image, remove_incomplete};
use super::image_info::{Image, ImageInfo};
use super::index::{ImageRecord, Index, Removed};
use super::prune::{CacheLimit, Pruned};
use super::state::Inner;
use crate::digest::ImageId;
use crate::documents::parse;
use crate::error::{Error, Result};
use crate::reference::Reference;
use crate::root_dir::remove_tree;

/// A node's images. Cheap to clone. All methods except `pull` block, so call them on a blocking thread.
#[derive(Clone)]
pub struct Store {
    pub(crate) inner: Arc<Inner>,
}

impl Store {
    /// Opens the store in `dir` and creates it if needed. Removes what a crash left behind. Fails if another process
    /// has the store open.
    pub fn open(dir: &Path) -> Result<Self> {
        // Only root may read the folders, because layers contain setuid programs.
        let mut private = DirBuilder::new();
        private.recursive(true).mode(0o700);
        for folder in ["", "blobs/sha256", "layers", "recipes", "tmp"] {
            let folder = dir.join(folder);
            private
                .create(&folder)
                .map_err(Error::io("create", &folder))?;
        }
        let dir = &fs::canonicalize(dir).map_err(Error::io("open", dir))?;
        let lock_path = dir.join("lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&lock_path)
            .map_err(Error::io("create", &lock_path))?;
        let lock =
            Flock::lock(lock, FlockArg::LockExclusiveNonblock).map_err(
                |(_, errno)| match errno {
                    Errno::EAGAIN => Error::Locked { path: dir.clone() },
                    errno => Error::os("lock", &lock_path)(errno),
                },
            )?;
        for name in names_in(&dir.join("tmp"))? {
            remove_tree(&dir.join("tmp").join(name))?;
        }
        let mut index = Index::read(dir)?;
        remove_incomplete(dir, &mut index)?;
        let inner = Inner::new(dir.clone(), lock, index);
        inner.collect_garbage()?;
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Returns the image with this name, digest, id or prefix of an id, or `None` if the node doesn't have it. Fails
    /// if the text can't name an image or several ids start with it.
    pub fn resolve(&self, name: &str) -> Result<Option<Image>> {
        let found = self.inner.read(|index| {
            let Some(id) = index.find(name)? else {
                return Ok(None);
            };
            Ok(index.images.get(&id).map(|record| (id, record.clone())))
        })?;
        let Some((id, record)) = found else {
            return Ok(None);
        };
        if !self.inner.touch(id) {
            return Ok(None);
        }
        let doc = read_image(&self.inner.dir, id, record.manifest)?;
        let layers = record
            .layers
            .iter()
            .map(|layer| self.inner.layer_path(&layer.chain_id))
            .collect();
        Ok(Some(Image {
            id,
            config: doc.config,
            layers,
        }))
    }

    /// Does the same as [`resolve`](Self::resolve), but fails if the node doesn't have the image.
    pub fn get(&self, name: &str) -> Result<Image> {
        self.resolve(name)?.ok_or_else(|| not_found(name))
    }

    /// Describes the image with this full name, if the node has it.
    pub fn info(&self, reference: &Reference) -> Option<ImageInfo> {
        self.inner.read(|index| {
            let id = index.find_reference(reference)?;
            let record = index.images.get(&id)?;
            Some(ImageInfo::new(id, record, index))
        })
    }

    /// Describes the image with this name, digest, id or prefix of an id.
    pub fn describe(&self, name: &str) -> Result<ImageInfo> {
        self.inner.read(|index| {
            let found = index
                .find(name)?
                .and_then(|id| index.images.get_key_value(&id));
            let (id, record) = found.ok_or_else(|| not_found(name))?;
            Ok(ImageInfo::new(*id, record, index))
        })
    }

    pub(super) fn record(&self, id: ImageId) -> Result<ImageRecord> {
        self.inner
            .read(|index| index.images.get(&id).cloned())
            .ok_or_else(|| not_found(&id.hex()))
    }

    /// Returns the config file of an image.
    pub fn config_json(&self, id: ImageId) -> Result<serde_json::Value> {
        let bytes = read_blob(&self.inner.dir, id);
        // Checked after reading, so that an image that is removed meanwhile is reported as missing.
        self.record(id)?;
        parse(&format!("image {}", id.short()), &bytes?)
    }

    /// Gives the image `name` the further name `new`. An image that has that name loses it.
    pub fn tag(&self, name: &str, new: &Reference) -> Result<()> {
        new.check_new()?;
        let image = self.describe(name)?;
        // Other nodes ask by name, also for an image that was built on one of release 0.1.0.
        self.repack_or_warn(image.id);
        if image.references.contains(new) {
            self.inner
                .change_in_memory(|index| index.renew(image.id, new));
            self.inner.outwait_reuse();
            return Ok(());
        }
        self.inner.sync_and_change(|index| {
            let id = index.find(name)?.ok_or_else(|| not_found(name))?;
            index.tag(id, new.clone());
            Ok(())
        })
    }

    /// Writes all committed images to disk.
    pub fn sync(&self) -> Result<()> {
        if self.inner.read(|index| index.unsynced.is_empty()) {
            return Ok(());
        }
        self.inner.sync_and_change(|_| Ok(()))
    }

    /// Returns the size of all layers in bytes. Shared layers count once.
    pub fn size_bytes(&self) -> u64 {
        self.inner.read(Index::layer_bytes)
    }

    /// Returns the unnamed images that an image was built from, nearest first.
    pub fn build_steps(&self, id: ImageId) -> Vec<ImageId> {
        self.inner.read(|index| index.build_steps(id))
    }

    /// Lists all images, ordered by id. Leaves out the copies that [`repack`](Self::repack) keeps beside them.
    pub fn list(&self) -> Vec<ImageInfo> {
        self.inner.read(|index| {
            let images = index.images.iter();
            images
                .filter(|(id, _)| !index.is_hidden(**id))
                .map(|(id, record)| ImageInfo::new(*id, record, index))
                .collect()
        })
    }

    /// Removes a name, and the image with its last name. An id stands for all names of the image; `force` is needed
    /// if it has several. An image in use is refused. With `force`, it only loses its names, and
    /// [`prune`](Self::prune) removes it once it is unused.
    pub fn remove(&self, name: &str, in_use: &[ImageId], force: bool) -> Result<Removed> {
        let in_use = in_use.iter().copied().collect();
        let removed = self
            .inner
            .change(|index| index.remove(name, &in_use, force))?;
        let removed = removed.ok_or_else(|| not_found(name))?;
        self.inner.collect_garbage()?;
        Ok(removed)
    }

    /// Removes the candidates that are neither in use nor a build step of an image that stays. With `named` false, images
    /// that have a name stay too.
    pub fn prune(&self, candidates: &[ImageId], named: bool, in_use: &[ImageId]) -> Result<Pruned> {
        self.delete_chosen(in_use, |index| {
            let mut candidates = candidates.to_vec();
            candidates.retain(|id| {
                index
                    .images
                    .get(id)
                    .is_some_and(|record| named || record.references.is_empty())
            });
            index.unneeded(&candidates, in_use)
        })
    }

    /// Removes the least recently used images that exceed the limit, and records the use of those in `in_use`.
    pub fn collect(&self, in_use: &[ImageId], limit: &CacheLimit) -> Result<Pruned> {
        for id in in_use {
            self.inner.touch(*id);
        }
        self.delete_chosen(in_use, |index| index.over_limit(in_use, limit))
    }

    /// Removes the least recently used image beyond the limit that can be pulled again, and whose removal frees space.
    pub fn remove_oldest_pulled(&self, in_use: &[ImageId], limit: &CacheLimit) -> Result<Pruned> {
        self.delete_chosen(in_use, |index| {
            let mut pulled = index.pulled_over_limit(in_use, limit);
            pulled.truncate(1);
            pulled
        })
    }

    fn delete_chosen(
        &self,
        in_use: &[ImageId],
        choose: impl Fn(&Index) -> Vec<ImageId>,
    ) -> Result<Pruned> {
        if self.inner.read(&choose).is_empty() {
            return Ok(Pruned::default());
        }
        let pruned = self
            .inner
            .change(|index| Ok(index.delete_all(&choose(index), in_use)))?;
        self.inner.collect_garbage()?;
        Ok(pruned)
    }
}

fn not_found(name: &str) -> Error {
    let looked_for = match name.parse::<Reference>() {
        Ok(reference) => reference.to_string(),
        Err(_) => format!("the id {name}"),
    };
    Error::NotFound {
        name: name.to_owned(),
        looked_for,
    }
}
