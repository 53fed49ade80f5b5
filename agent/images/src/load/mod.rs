//! Loads images from an OCI layout or an archive of `docker save`. Either all images of an archive are added to the
//! store or none.

mod docker_archive;
mod found_image;
mod layout;
mod source;
mod staged_file;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use std::time::SystemTime;

use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::Limits;
use crate::progress::ProgressFn;
use crate::reference::Reference;
use crate::store::{ImageInfo, ImageRecord, Inner, LayerJob, Store, seconds};
use docker_archive::{add_names, from_docker_archive};
use found_image::FoundImage;
use layout::from_layout;
use source::Source;

/// Settings of a load.
#[derive(Debug, Clone, Default)]
pub struct LoadOptions {
    /// Limits on the resources that the archive can use.
    pub limits: Limits,
    /// Additional name for the image. Only for an archive with one image.
    pub name: Option<Reference>,
    /// Returns each image with only the names that the archive gives it.
    pub only_loaded_names: bool,
}

impl Store {
    /// Loads all images of a tar archive, which may be compressed: an OCI layout, or the output of `docker save`.
    /// `object` names the archive in errors. A failure leaves nothing in the store.
    pub fn load(
        &self,
        object: &str,
        reader: impl Read + Send,
        options: &LoadOptions,
        progress: &ProgressFn,
    ) -> Result<Vec<ImageInfo>> {
        let ingest = self.inner.ingest();
        let source = Source::archive(object, reader, &ingest.inner, options.limits, progress)?;
        load_source(&ingest.inner, source, options, progress)
    }

    /// Loads an archive like [`load`](Self::load), or a folder that contains an OCI layout.
    pub fn load_path(
        &self,
        path: &Path,
        options: &LoadOptions,
        progress: &ProgressFn,
    ) -> Result<Vec<ImageInfo>> {
        let metadata = fs::metadata(path).map_err(Error::io("read", path))?;
        if metadata.is_dir() {
            let ingest = self.inner.ingest();
            let source = Source::folder(path, &ingest.inner, options.limits)?;
            return load_source(&ingest.inner, source, options, progress);
        }
        let file = File::open(path).map_err(Error::io("read", path))?;
        self.load(&path.display().to_string(), file, options, progress)
    }
}

fn load_source(
    inner: &Inner,
    source: Source,
    options: &LoadOptions,
    progress: &ProgressFn,
) -> Result<Vec<ImageInfo>> {
    let mut found = find_images(&source)?;
    if let Some(name) = &options.name {
        match found.as_mut_slice() {
            [only] => drop(only.references.insert(name.clone())),
            several => {
                return Err(Error::invalid(
                    &source.object,
                    Fault::NameForSeveral(several.len()),
                ));
            }
        }
    }
    let now = seconds(SystemTime::now());
    let mut records = Vec::new();
    for image in found {
        let doc = &image.doc;
        let mut layers = Vec::new();
        for (at, (layer, staged)) in doc.layers.iter().zip(&image.layers).enumerate() {
            let _guard = inner.layer_locks.lock_blocking(layer.chain_id);
            let below = &doc.layers[..at];
            let job = LayerJob {
                image: &source.object,
                layer,
                below,
                progress,
            };
            layers.push(inner.add_layer(&job, |object| {
                source.staging.take_layer(object, staged, layer.chain_id)
            })?);
        }
        inner.put_blob(&doc.manifest_digest, &image.manifest)?;
        inner.put_blob(&doc.id, &image.config)?;
        let record = ImageRecord {
            manifest: doc.manifest_digest,
            list_digests: BTreeSet::new(),
            references: image.references,
            created: doc.created.clone(),
            layers,
            pulled: false,
            last_used_s: now,
        };
        records.push((doc.id, record));
    }
    // Removed before the sync, which would wait for the files of unused layers.
    drop(source);
    let names: BTreeSet<_> = records
        .iter()
        .flat_map(|(_, record)| record.references.clone())
        .collect();
    let mut images = inner.commit(records)?;
    for image in images.iter_mut().filter(|_| options.only_loaded_names) {
        image.references.retain(|name| names.contains(name));
    }
    Ok(images)
}

/// Finds all images of a source and their names.
fn find_images(source: &Source) -> Result<Vec<FoundImage>> {
    let layout = source.document("index.json")?;
    let saved = source.document("manifest.json")?;
    let mut found = match (&layout, &saved) {
        (Some(bytes), _) => from_layout(source, bytes)?,
        (None, Some(bytes)) => return from_docker_archive(source, bytes),
        (None, None) => return Err(Error::invalid(&source.object, Fault::NotAnImage)),
    };
    // Recent versions of `docker save` write both files. The layout has the manifests, and `manifest.json` has the
    // names.
    if let Some(bytes) = &saved {
        add_names(source, bytes, &mut found)?;
    }
    Ok(found)
}
