//! Makes images from a base image, a new layer and a config: for builds, containers and imports.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read};
use std::path::Path;
use std::time::SystemTime;

use serde_json::{Value, json};

use super::blobs::read_image;
use super::handle::Store;
use super::index::{ImageRecord, LayerRecord, seconds};
use super::layer::{RECIPE, StagedLayer, TREE};
use crate::digest::{Digest, Hasher, ImageId};
use crate::documents::{Manifest, ParsedLayer, Platform, parse_image};
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::{Budget, Limits};
use crate::pack::pack;
use crate::recipe::{RecipeWriter, tar_bytes};

/// Name of the image in errors.
const OBJECT: &str = "new image";

impl Store {
    /// Adds an unnamed image: the layers of `base`, and a copy of the overlayfs folder `upper`. Fills in the config's
    /// `rootfs`, and its platform if it has none.
    ///
    /// Without `upper`, the image survives a restart only after the next [`tag`](Self::tag) or [`sync`](Self::sync).
    pub fn commit(
        &self,
        base: Option<ImageId>,
        upper: Option<&Path>,
        config: Value,
    ) -> Result<ImageId> {
        self.commit_without(base, upper, &[], config)
    }

    /// Does the same as [`commit`](Self::commit), but leaves out empty files at the absolute paths `placeholders`.
    pub fn commit_without(
        &self,
        base: Option<ImageId>,
        upper: Option<&Path>,
        placeholders: &[&str],
        config: Value,
    ) -> Result<ImageId> {
        let layer = upper.map(|upper| self.stage_copy(upper, placeholders));
        let id = self.add_image(base, layer.transpose()?, config)?;
        if upper.is_some() {
            self.sync()?;
        }
        Ok(id)
    }

    /// Does the same as [`commit`](Self::commit), but takes `upper` by renaming it. The folder must not be mounted. On
    /// another file system, it is copied.
    ///
    /// The image survives a restart only after the next [`tag`](Self::tag) or [`sync`](Self::sync), so that a build
    /// waits for the disk once.
    pub fn commit_moving(
        &self,
        base: Option<ImageId>,
        upper: Option<&Path>,
        config: Value,
    ) -> Result<ImageId> {
        let layer = upper.map(|upper| self.stage_moved(upper)).transpose()?;
        self.add_image(base, layer, config)
    }

    /// Adds an unnamed image whose only layer is a tar archive, which may be compressed. `object` names it in errors.
    pub fn import(
        &self,
        object: &str,
        archive: impl Read + Send,
        config: Value,
    ) -> Result<ImageId> {
        let layer = self
            .inner
            .stage_layer(object, archive, &Budget::new(Limits::default()))?;
        // A layer may be empty, but here the program that should have sent the archive has failed.
        if layer.diff_id == Digest::of(b"") {
            let fault = Fault::NotATar("it is empty".to_owned());
            return Err(Error::invalid(object, fault));
        }
        let id = self.add_image(None, Some(layer), config)?;
        self.sync()?;
        Ok(id)
    }

    fn stage_copy(&self, upper: &Path, placeholders: &[&str]) -> Result<StagedLayer> {
        let (reader, mut writer) = io::pipe().map_err(Error::io("pack", upper))?;
        std::thread::scope(|scope| {
            let packing = scope.spawn(move || pack(upper, placeholders, &mut writer, None));
            // The archive describes all its folders, so the lower layers aren't needed.
            let staged = self
                .inner
                .stage_layer(OBJECT, reader, &Budget::new(Limits::default()));
            match packing
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            {
                // Unpacking failed first.
                Err(Error::Io { source, .. }) if source.kind() == io::ErrorKind::BrokenPipe => {
                    staged
                }
                packed => packed.and(staged),
            }
        })
    }

    fn stage_moved(&self, upper: &Path) -> Result<StagedLayer> {
        let temp = self.inner.temp_dir()?;
        let tree = temp.path().join(TREE);
        match fs::rename(upper, &tree) {
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                return self.stage_copy(upper, &[]);
            }
            moved => moved.map_err(Error::io("move", upper))?,
        }
        let mut recipe = RecipeWriter::create(&temp.path().join(RECIPE))?;
        let mut hasher = Hasher::default();
        let bytes = pack(&tree, &[], &mut hasher, Some(&mut recipe))?;
        recipe.finish()?;
        Ok(StagedLayer {
            temp,
            diff_id: hasher.finish(),
            bytes,
            implied: Default::default(),
        })
    }

    fn add_image(
        &self,
        base: Option<ImageId>,
        layer: Option<StagedLayer>,
        config: Value,
    ) -> Result<ImageId> {
        let inner = &self.inner;
        let _ingest = inner.ingest();
        let (mut layers, mut base_layers) = (Vec::new(), Vec::new());
        if let Some(base) = base {
            let record = self.record(base)?;
            base_layers = read_image(&inner.dir, base, record.manifest)?.layers;
            layers = record.layers;
        }
        if let Some(layer) = layer {
            let chain_id =
                Digest::chain(layers.last().map(|below| &below.chain_id), &layer.diff_id);
            layers.push(LayerRecord {
                diff_id: layer.diff_id,
                chain_id,
                bytes: layer.bytes,
            });
            inner.install_layer(layer, chain_id)?;
        }
        let config = complete_config(config, &layers)?;
        let id = Digest::of(&config);
        if inner.touch(id) {
            return Ok(id);
        }
        let record = self.put_documents(&config, layers, &base_layers)?;
        inner.change_in_memory(|index| index.add_unsynced(id, record, base));
        Ok(id)
    }

    /// Writes the config and a manifest of a new image, and returns its record.
    pub(super) fn put_documents(
        &self,
        config: &[u8],
        layers: Vec<LayerRecord>,
        base_layers: &[ParsedLayer],
    ) -> Result<ImageRecord> {
        let inner = &self.inner;
        let mut blobs = Vec::new();
        for (at, layer) in layers.iter().enumerate() {
            let own =
                tar_bytes(&inner.recipe_path(&layer.chain_id))?.map(|size| (layer.diff_id, size));
            // A layer without a recipe keeps the description that the base image has.
            blobs.extend(own.or_else(|| base_layers.get(at).map(|layer| (layer.blob, layer.size))));
        }
        let parsed = Manifest::uncompressed(config, blobs);
        let manifest = parsed.encode(OBJECT)?;
        let doc = parse_image(OBJECT, Digest::of(&manifest), &parsed, config)?;
        inner.put_blob(&doc.manifest_digest, &manifest)?;
        inner.put_blob(&doc.id, config)?;
        Ok(ImageRecord {
            manifest: doc.manifest_digest,
            list_digests: BTreeSet::new(),
            references: BTreeSet::new(),
            created: doc.created,
            layers,
            pulled: false,
            last_used_s: seconds(SystemTime::now()),
        })
    }
}

pub(super) fn complete_config(config: Value, layers: &[LayerRecord]) -> Result<Vec<u8>> {
    let Value::Object(mut config) = config else {
        return Err(Error::invalid(
            OBJECT,
            Fault::Malformed("its config is not an object".to_owned()),
        ));
    };
    let diff_ids: Vec<Digest> = layers.iter().map(|layer| layer.diff_id).collect();
    config.insert(
        "rootfs".to_owned(),
        json!({ "type": "layers", "diff_ids": diff_ids }),
    );
    let host = Platform::host();
    config.entry("os").or_insert(host.os.into());
    config
        .entry("architecture")
        .or_insert(host.architecture.into());
    Ok(Value::Object(config).to_string().into_bytes())
}
