//! Descriptions of stored images.

use std::path::PathBuf;

use super::index::{ImageRecord, Index, LayerRecord};
use crate::digest::{Digest, ImageId};
use crate::documents::ImageConfig;
use crate::reference::Reference;

/// Description of a stored image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageInfo {
    /// Digest of the image's config.
    pub id: ImageId,
    /// Names of the image. Empty if newer images have taken them all.
    pub references: Vec<Reference>,
    /// Digest of the image's manifest, which identifies it in a registry.
    pub manifest_digest: Digest,
    /// Unpacked size in bytes. Layers shared between images count for each of them.
    pub size_bytes: u64,
    /// Build time (RFC 3339), if the image has one.
    pub created: Option<String>,
    /// Number of layers.
    pub layers: usize,
    /// True if the image came from a registry.
    pub pulled: bool,
    /// Names under which the image was pulled or pushed, with its digest in their registries.
    pub published: Vec<(Reference, Digest)>,
    /// Layers, lowest first.
    pub rootfs: Vec<LayerRecord>,
    /// Image from which this node built or committed the image.
    pub parent: Option<ImageId>,
    /// True for an unnamed image that a build made on the way to another image. Lists hide it by default.
    pub is_build_step: bool,
}

/// Stored image, ready to be mounted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// Digest of the image's config.
    pub id: ImageId,
    /// Defaults for the image's containers.
    pub config: ImageConfig,
    /// Folders of the layers, lowest first. Read-only.
    pub layers: Vec<PathBuf>,
}

impl ImageInfo {
    pub(super) fn new(id: ImageId, record: &ImageRecord, index: &Index) -> Self {
        let digest_of = |name| match index.origins.get(name) {
            Some(origin) => origin.digest,
            // An earlier release has stored the name.
            None => record
                .pulled
                .then(|| *record.list_digests.first().unwrap_or(&record.manifest)),
        };
        Self {
            id,
            references: record.references.iter().cloned().collect(),
            manifest_digest: record.manifest,
            size_bytes: record.layers.iter().map(|layer| layer.bytes).sum(),
            created: record.created.clone(),
            layers: record.layers.len(),
            pulled: record.pulled,
            published: record
                .references
                .iter()
                .filter_map(|name| Some((name.clone(), digest_of(name)?)))
                .collect(),
            rootfs: record.layers.clone(),
            parent: index.parents.get(&id).copied(),
            is_build_step: record.references.is_empty()
                && !record.pulled
                && index.parents.values().any(|parent| *parent == id),
        }
    }
}
