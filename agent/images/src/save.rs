//! Writes images to a tar archive that is both an OCI layout and an archive of `docker save`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};

use serde_json::{Value, json};

use crate::archive::{Entry, Kind, TAR_END, padding};
use crate::digest::{Digest, Hasher, ImageId};
use crate::documents::{NAME_ANNOTATION, OCI_INDEX, OCI_MANIFEST, REF_ANNOTATION, blob_name};
use crate::error::Result;
use crate::reference::Reference;
use crate::store::{Exported, Hold, Store};

/// Images that are ready to be written to an archive.
pub struct Archive {
    store: Store,
    images: BTreeMap<ImageId, SavedImage>,
}

struct SavedImage {
    blobs: Exported,
    names: BTreeSet<Reference>,
    _hold: Hold,
}

impl Store {
    /// Prepares an archive. A name without a tag stands for all tags of the repository. An image that is given by its
    /// id is saved without names.
    pub fn save(&self, names: &[String]) -> Result<Archive> {
        let mut chosen: BTreeMap<ImageId, BTreeSet<Reference>> = BTreeMap::new();
        let all = self.list();
        for name in names {
            let mut found = false;
            for image in &all {
                for own in image.references.iter().filter(|own| selects(name, own)) {
                    chosen.entry(image.id).or_default().insert(own.clone());
                    found = true;
                }
            }
            if !found {
                chosen.entry(self.describe(name)?.id).or_default();
            }
        }
        let mut images = BTreeMap::new();
        for (id, names) in chosen {
            let exported = self.repack(id)?;
            images.insert(
                id,
                SavedImage {
                    _hold: self.hold(exported),
                    blobs: self.export(exported)?,
                    names,
                },
            );
        }
        Ok(Archive {
            store: self.clone(),
            images,
        })
    }
}

/// Returns true if `name` is `own`, with or without the tag.
fn selects(name: &str, own: &Reference) -> bool {
    let is_own = |text: &str| text.parse::<Reference>().is_ok_and(|parsed| parsed == *own);
    is_own(name)
        || own
            .tag()
            .is_some_and(|tag| is_own(&format!("{name}:{tag}")))
}

impl Archive {
    /// Returns the ids of the images.
    pub fn ids(&self) -> impl Iterator<Item = ImageId> {
        self.images.keys().copied()
    }

    /// Returns the size of each layer.
    #[must_use]
    pub fn layers(&self) -> BTreeMap<Digest, u64> {
        let layers = self.images.values().flat_map(|image| &image.blobs.layers);
        layers.map(|layer| (layer.digest, layer.size)).collect()
    }

    /// Writes the archive. Fails if the files of a layer have changed on disk.
    pub fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        self.write_rest(to, BTreeSet::new())
    }

    /// Completes an archive to which [`Self::write_layer`] has `written` some layers.
    pub fn write_rest(&self, to: &mut dyn Write, mut written: BTreeSet<Digest>) -> io::Result<()> {
        for folder in ["blobs/", "blobs/sha256/"] {
            to.write_all(
                &Entry {
                    kind: Kind::Directory,
                    mode: 0o755,
                    ..Entry::file(folder.as_bytes(), 0)
                }
                .encode(),
            )?;
        }
        for SavedImage { blobs, .. } in self.images.values() {
            for document in [&blobs.manifest, &blobs.config] {
                write_file(to, &blob_name(&Digest::of(document)), document)?;
            }
            for layer in blobs
                .layers
                .iter()
                .filter(|layer| written.insert(layer.digest))
            {
                self.write_layer(to, layer.digest, layer.size)?;
            }
        }
        let manifests: Vec<Value> = self
            .images
            .values()
            .flat_map(SavedImage::index_entries)
            .collect();
        for (name, document) in [
            ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
            (
                "index.json",
                json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": manifests }),
            ),
            (
                "manifest.json",
                self.images.values().map(SavedImage::docker_entry).collect(),
            ),
        ] {
            write_file(to, name, document.to_string().as_bytes())?;
        }
        to.write_all(TAR_END)
    }

    /// Writes the archive's entry for one of its [`Self::layers`].
    pub fn write_layer(&self, to: &mut dyn Write, digest: Digest, size: u64) -> io::Result<()> {
        let damaged = || {
            io::Error::other(format!(
                "layer {digest} is damaged; remove its images and load or pull them again"
            ))
        };
        let blob = self
            .store
            .open_blob(&digest)
            .map_err(|error| io::Error::other(error.full()))?;
        let mut blob = blob.ok_or_else(damaged)?;
        to.write_all(&Entry::file(blob_name(&digest).as_bytes(), size).encode())?;
        let (mut hasher, mut buffer) = (Hasher::default(), vec![0; 256 << 10]);
        while let n @ 1.. = blob.read(&mut buffer)? {
            hasher.update(&buffer[..n]);
            to.write_all(&buffer[..n])?;
        }
        if hasher.finish() != digest {
            return Err(damaged());
        }
        to.write_all(padding(size))
    }
}

impl SavedImage {
    /// Returns the entries of `index.json`: one for each name.
    fn index_entries(&self) -> Vec<Value> {
        let manifest = &self.blobs.manifest;
        let entry = json!({ "mediaType": OCI_MANIFEST, "digest": Digest::of(manifest), "size": manifest.len() });
        if self.names.is_empty() {
            return vec![entry];
        }
        let named = self.names.iter().map(|name| {
            let mut entry = entry.clone();
            entry["annotations"] = json!({ NAME_ANNOTATION: name, REF_ANNOTATION: name.tag() });
            entry
        });
        named.collect()
    }

    /// Returns the entry of `manifest.json`.
    fn docker_entry(&self) -> Value {
        json!({
            "Config": blob_name(&Digest::of(&self.blobs.config)),
            "RepoTags": self.names.iter().map(Reference::familiar).collect::<Value>(),
            "Layers": self.blobs.layers.iter().map(|layer| blob_name(&layer.digest)).collect::<Value>(),
        })
    }
}

fn write_file(to: &mut dyn Write, name: &str, data: &[u8]) -> io::Result<()> {
    let size = data.len() as u64;
    to.write_all(
        &[
            &Entry::file(name.as_bytes(), size).encode(),
            data,
            padding(size),
        ]
        .concat(),
    )
}
