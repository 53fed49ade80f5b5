//! Produces the blobs of stored images, for archives, registries and other nodes.

use std::io::{self, Cursor, Read};

use super::blobs::read_blob;
use super::handle::Store;
use super::hold::Hold;
use crate::digest::{Digest, ImageId};
use crate::documents::{Manifest, OCI_LAYER};
use crate::error::{Error, Result};
use crate::recipe::{LayerReader, tar_bytes};
use crate::reference::Reference;

/// An image with uncompressed layers. It has its original config and so its id, but a manifest of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exported {
    /// OCI manifest. Equal on all nodes that have the image.
    pub manifest: Vec<u8>,
    /// Config file.
    pub config: Vec<u8>,
    /// Layers, lowest first.
    pub layers: Vec<ExportedLayer>,
}

/// Blob of a layer, which [`Store::open_blob`] reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportedLayer {
    /// Digest of the blob, which is the layer's diff id.
    pub digest: Digest,
    /// Size of the blob in bytes.
    pub size: u64,
    /// Media type in the manifest.
    pub media_type: String,
}

impl Store {
    /// Describes the blobs of an image. Fails if it needs a [`repack`](Self::repack).
    pub fn export(&self, id: ImageId) -> Result<Exported> {
        let record = self.record(id)?;
        let name = record
            .references
            .first()
            .map_or_else(|| id.short(), Reference::familiar);
        let mut layers = Vec::new();
        for layer in &record.layers {
            let Some(size) = tar_bytes(&self.inner.recipe_path(&layer.chain_id))? else {
                return Err(Error::NoRecipe { name });
            };
            layers.push(ExportedLayer {
                digest: layer.diff_id,
                size,
                media_type: OCI_LAYER.to_owned(),
            });
        }
        let config = read_blob(&self.inner.dir, id)?;
        let blobs = layers.iter().map(|layer| (layer.digest, layer.size));
        Ok(Exported {
            manifest: Manifest::uncompressed(&config, blobs).encode(&name)?,
            config,
            layers,
        })
    }

    /// Opens a layer of [`export`](Self::export), a config or a stored manifest. Returns `None` if no image has the
    /// blob. The receiver has to verify a layer's digest.
    pub fn open_blob(&self, digest: &Digest) -> Result<Option<Box<dyn Read + Send>>> {
        let inner = &self.inner;
        let (mut places, mut is_document) = (Vec::new(), false);
        inner.read(|index| {
            for (id, record) in &index.images {
                is_document |= id == digest || record.manifest == *digest;
                let layers = record
                    .layers
                    .iter()
                    .filter(|layer| layer.diff_id == *digest);
                places.extend(layers.map(|layer| (*id, layer.chain_id)));
            }
        });
        if is_document {
            return Ok(Some(Box::new(Cursor::new(read_blob(&inner.dir, *digest)?))));
        }
        for (id, chain_id) in places {
            let _hold = self.hold(id);
            if inner.layer_bytes(&chain_id).is_some() {
                let layer = inner.open_layer(&chain_id)?;
                return Ok(Some(Box::new(HeldLayer { layer, _hold })));
            }
        }
        Ok(None)
    }
}

struct HeldLayer {
    layer: LayerReader,
    _hold: Hold,
}

impl Read for HeldLayer {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.layer.read(buffer)
    }
}
