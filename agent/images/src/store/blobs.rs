//! Manifests and configs on disk.

use std::fs;
use std::path::{Path, PathBuf};

use super::index::Index;
use crate::digest::{Digest, ImageId};
use crate::documents::{ParsedImage, parse_image, parse_manifest};
use crate::error::{Error, Result};
use crate::reference::Reference;

pub(super) fn blob_path(dir: &Path, digest: &Digest) -> PathBuf {
    dir.join("blobs/sha256").join(digest.hex())
}

/// Reads a manifest or config, and checks its digest in case the disk has damaged it.
pub(super) fn read_blob(dir: &Path, digest: Digest) -> Result<Vec<u8>> {
    let path = blob_path(dir, &digest);
    let bytes = fs::read(&path).map_err(Error::io("read", &path))?;
    match Digest::of(&bytes) {
        actual if actual == digest => Ok(bytes),
        actual => Err(Error::wrong_digest(
            path.display().to_string(),
            digest,
            actual,
        )),
    }
}

/// Reads an image's manifest and config.
pub(super) fn read_image(dir: &Path, id: ImageId, manifest_digest: Digest) -> Result<ParsedImage> {
    let read = |digest| read_blob(dir, digest);
    let object = format!("image {}", id.short());
    let manifest = parse_manifest(&object, &read(manifest_digest)?)?;
    parse_image(&object, manifest_digest, &manifest, &read(id)?)
}

/// Removes images with missing or damaged files from the index, so that they can be loaded or pulled again.
pub(super) fn remove_incomplete(dir: &Path, index: &mut Index) -> Result<()> {
    let before = index.images.len();
    index.images.retain(|id, record| {
        let whole = record.layers.iter().all(|layer| dir.join("layers").join(layer.chain_id.hex()).is_dir());
        match read_image(dir, *id, record.manifest) {
            Ok(_) if whole => true,
            result => {
                let error = result.err().map_or_else(|| "a layer is missing".to_owned(), |error| error.full());
                let names: Vec<String> = record.references.iter().map(Reference::familiar).collect();
                tracing::warn!(image = %id, ?names, error, "image is incomplete and was removed; load or pull it again");
                false
            }
        }
    });
    if index.images.len() < before {
        index.write(dir)
    } else {
        Ok(())
    }
}

/// Returns the names in a folder.
pub(super) fn names_in(dir: &Path) -> Result<Vec<String>> {
    let failed = || Error::io("read", dir);
    let mut names = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed())? {
        let name = entry.map_err(failed())?.file_name();
        names.push(name.to_string_lossy().into_owned());
    }
    Ok(names)
}
