//! Packs the images of release 0.1.0 again, so that they can leave the node.
//!
//! Release 0.1.0 kept no recipes, so the archives of its layers are lost. A new archive of the same files has another
//! digest, and so the image gets another id. The store therefore keeps the *original* as it is, for containers, builds
//! and lists, and adds a *copy* that archives, registries and other nodes get instead.
//!
//! - The copy's layers are links to the original's folders, which are only read.
//! - The copy's id depends only on the image, so all nodes that have the original make the same copy.
//! - Like any image, the copy enters the index after its files are synced. A crash before that leaves only garbage.
//! - A copy without a name is not listed, and is removed with its original unless it is in use.

use message::Command;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::PoisonError;

use super::commit::complete_config;
use super::handle::Store;
use super::image_info::ImageInfo;
use super::index::{Index, LayerRecord, TagOrigin};
use super::layer::RECIPE;
use super::state::Inner;
use crate::digest::{Digest, Hasher, ImageId};
use crate::error::{Error, Result};
use crate::pack::pack_stored;
use crate::recipe::RecipeWriter;
use crate::reference::Reference;

/// Earliest time of a name, in September 2001. Managers use earlier times to mark the names of workers.
const NAMED_MIN_MS: u64 = 1_000_000_000_000;
/// Time by which the name of a copy is newer than the original's. Managers round times to 10 ms.
const COPY_NEWER_MS: u64 = 10;

impl Index {
    /// Returns the copy of an image.
    fn copy_of(&self, original: ImageId) -> Option<ImageId> {
        let copy = self.repacked.get(&original)?;
        self.images.contains_key(copy).then_some(*copy)
    }

    /// Returns the copy of an image if it has no name.
    fn unnamed_copy_of(&self, original: ImageId) -> Option<ImageId> {
        self.copy_of(original)
            .filter(|copy| self.images[copy].references.is_empty())
    }

    /// Returns true for an unnamed copy whose original is in the store.
    pub(super) fn is_hidden(&self, id: ImageId) -> bool {
        self.repacked.iter().any(|(original, copy)| {
            *copy == id
                && self.images.contains_key(original)
                && self.unnamed_copy_of(*original).is_some()
        })
    }

    /// Removes the copy of a removed image, unless it has a name, is in use, or is also the copy of another image.
    pub(super) fn delete_copy_of(&mut self, original: ImageId, in_use: impl Fn(&ImageId) -> bool) {
        if let Some(copy) = self.unnamed_copy_of(original)
            && !in_use(&copy)
            && !self.held.contains(&copy)
            && !self.is_hidden(copy)
        {
            self.delete(copy);
        }
    }

    /// Returns the layer that stands for this one in the copy of any image.
    fn repacked_layer(&self, chain_id: Digest) -> Option<LayerRecord> {
        self.repacked.iter().find_map(|(original, copy)| {
            let mut layers = self.images.get(original)?.layers.iter();
            let at = layers.position(|layer| layer.chain_id == chain_id)?;
            self.images.get(copy)?.layers.get(at).cloned()
        })
    }
}

impl Store {
    /// Returns an image with the same files and settings that [`export`](Self::export) accepts: the image itself, or
    /// else its copy. Reads all layers of release 0.1.0 that no copy has yet.
    pub fn repack(&self, id: ImageId) -> Result<ImageId> {
        if let Some(ready) = self.exportable(id)? {
            return Ok(ready);
        }
        let inner = &self.inner;
        let _ingest = inner.ingest();
        let _one_at_a_time = inner
            .repacking
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(ready) = self.exportable(id)? {
            return Ok(ready);
        }
        let (original, config) = (self.record(id)?, self.config_json(id)?);
        let mut layers: Vec<LayerRecord> = Vec::new();
        for layer in &original.layers {
            let below = layers.last().map(|below| below.chain_id);
            layers.push(inner.repack_layer(layer, below)?);
        }
        if layers == original.layers {
            return Ok(id);
        }
        let config = complete_config(config, &layers)?;
        let copy = Digest::of(&config);
        let record = self.put_documents(&config, layers, &[])?;
        inner.sync_files()?;
        inner.change(|index| {
            // If the original was removed meanwhile, the copy is an unused image without a name.
            index.images.entry(copy).or_insert(record);
            index.repacked.insert(id, copy);
            Ok(())
        })?;
        tracing::info!(image = %id, %copy, "packed an image of version 0.1.0 again");
        Ok(copy)
    }

    /// Starts a thread that repacks the images of release 0.1.0, if there are any, so that other nodes can copy them.
    pub fn repack_in_background(&self) {
        let mut images = self.list();
        images.retain(|image| {
            (image.pulled || !image.references.is_empty())
                && matches!(self.exportable(image.id), Ok(None))
        });
        if !images.is_empty() {
            let store = self.clone();
            std::thread::spawn(move || {
                for image in images {
                    store.repack_or_warn(image.id);
                }
            });
        }
    }

    pub(super) fn repack_or_warn(&self, id: ImageId) {
        match self.repack(id) {
            Ok(_) | Err(Error::NotFound { .. }) => {}
            Err(error) => tracing::warn!(
                image = %id,
                error = error.full(),
                "other nodes can't copy an image of version 0.1.0; {} tries to pack it again", Command::any_save()
            ),
        }
    }

    /// Returns the id and the origin that other nodes get for `name`, which refers to the image `id`. That is the
    /// image's copy if it needs one and has one. An id stands only for itself, because the receiver verifies it.
    pub fn offer(&self, id: ImageId, name: &Reference) -> (ImageId, TagOrigin) {
        let origin = self.tag_origin(name);
        let copy = self.exportable(id).ok().flatten();
        match (copy.filter(|copy| *copy != id), self.info(name)) {
            (Some(copy), Some(original)) if original.id == id => {
                let now_ms = jiff::Timestamp::now().as_millisecond().unsigned_abs();
                (copy, origin_of_copy(&original, name, origin, now_ms))
            }
            _ => (id, origin),
        }
    }

    /// Returns the image if all its layers have recipes, or else its copy if there is one.
    fn exportable(&self, id: ImageId) -> Result<Option<ImageId>> {
        let has_recipe = |layer: &LayerRecord| self.inner.layer_bytes(&layer.chain_id).is_some();
        Ok(match self.record(id)?.layers.iter().all(has_recipe) {
            true => Some(id),
            false => self.inner.read(|index| index.copy_of(id)),
        })
    }
}

/// Returns the origin of a name for the copy of its image.
fn origin_of_copy(
    original: &ImageInfo,
    name: &Reference,
    origin: TagOrigin,
    now_ms: u64,
) -> TagOrigin {
    let published = original.published.iter().find(|(own, _)| own == name);
    let digest = published.map(|(_, digest)| *digest).or(name.digest());
    let at_ms = match origin.at_ms {
        // Without a time, no service is pinned to the copy of an image that nodes can pull.
        0 if digest.is_some() => 0,
        // Release 0.1.0 stored no times. Of several builds with this name, the newest wins.
        0 => (original.created.as_deref())
            .and_then(|created| created.parse::<jiff::Timestamp>().ok())
            .and_then(|created| u64::try_from(created.as_millisecond()).ok())
            .filter(|created_ms| (NAMED_MIN_MS..now_ms).contains(created_ms))
            .unwrap_or(NAMED_MIN_MS),
        // The next deploy moves services that are pinned to the original, which no other node can get.
        at_ms => at_ms.saturating_add(COPY_NEWER_MS),
    };
    TagOrigin { at_ms, digest }
}

impl Inner {
    /// Adds a layer with the files of `layer` and a recipe, above the layer with the chain id `below`.
    fn repack_layer(&self, layer: &LayerRecord, below: Option<Digest>) -> Result<LayerRecord> {
        let temp = self.temp_dir()?;
        let packed = match self.layer_bytes(&layer.chain_id) {
            Some(_) => Some(layer.clone()),
            None => self.read(|index| index.repacked_layer(layer.chain_id)),
        };
        let (diff_id, recipe) = match packed {
            Some(packed) => (packed.diff_id, self.recipe_path(&packed.chain_id)),
            None => {
                let path = temp.path().join(RECIPE);
                let (mut recipe, mut hasher) = (RecipeWriter::create(&path)?, Hasher::default());
                pack_stored(&self.layer_path(&layer.chain_id), &mut hasher, &mut recipe)?;
                recipe.finish()?;
                (hasher.finish(), path)
            }
        };
        let chain_id = Digest::chain(below.as_ref(), &diff_id);
        let (folder, own_recipe) = (self.layer_path(&chain_id), self.recipe_path(&chain_id));
        unless_it_exists(symlink(layer.chain_id.hex(), &folder), &folder)?;
        unless_it_exists(fs::hard_link(recipe, &own_recipe), &own_recipe)?;
        self.layer_added(chain_id, layer.bytes);
        Ok(LayerRecord {
            diff_id,
            chain_id,
            bytes: layer.bytes,
        })
    }
}

/// Accepts the failure to create a file that exists. Files of the store that have the same name have the same content.
fn unless_it_exists(created: io::Result<()>, path: &Path) -> Result<()> {
    match created {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created.map_err(Error::io("create", path)),
    }
}
