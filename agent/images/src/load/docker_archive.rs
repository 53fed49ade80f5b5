//! Finds images in an archive of `docker save`.

use std::collections::HashSet;

use serde::Deserialize;

use super::found_image::{FoundImage, parse_names};
use super::source::Source;
use crate::digest::{Digest, ImageId};
use crate::documents::{Manifest, parse, parse_image};
use crate::error::{Error, Result};
use crate::fault::Fault;

/// Entry of the archive's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedImage {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    #[serde(default)]
    layers: Option<Vec<String>>,
}

/// Returns the images of an archive without an OCI layout. The archive has no image manifests, so this creates them.
pub(super) fn from_docker_archive(source: &Source, bytes: &[u8]) -> Result<Vec<FoundImage>> {
    let object = format!("{}: manifest.json", source.object);
    let mut candidates: Vec<FoundImage> = Vec::new();
    let mut seen: HashSet<ImageId> = HashSet::new();
    let saved: Vec<SavedImage> = parse(&object, bytes)?;
    if saved.is_empty() {
        return Err(Error::invalid(object, Fault::NotAnImage));
    }
    for image in saved {
        let missing = |name: &str| {
            let shown: String = name.chars().take(200).collect();
            Error::invalid(&object, Fault::MissingBlob(format!("file `{shown}`")))
        };
        let config = source
            .document(&image.config)?
            .ok_or_else(|| missing(&image.config))?;
        let id = Digest::of(&config);
        // The name of the config file is its digest, which reveals a changed config.
        let hex = image
            .config
            .rsplit('/')
            .next()
            .unwrap_or_default()
            .trim_end_matches(".json");
        if let Ok(expected) = Digest::from_hex(hex)
            && expected != id
        {
            return Err(Error::wrong_digest(
                format!("{object}: config {hex}"),
                expected,
                id,
            ));
        }
        let references = parse_names(&object, image.repo_tags.as_deref().unwrap_or_default())?;
        if !seen.insert(id) {
            for known in candidates.iter_mut().filter(|known| known.doc.id == id) {
                known.references.extend(references.clone());
            }
            continue;
        }
        let mut layers = Vec::new();
        for name in image.layers.unwrap_or_default() {
            layers.push(source.staged(&name)?.ok_or_else(|| missing(&name))?);
        }
        let parsed = Manifest::uncompressed(
            &config,
            layers.iter().map(|layer| (layer.digest, layer.bytes)),
        );
        let manifest = parsed.encode(&object)?;
        let doc = parse_image(&object, Digest::of(&manifest), &parsed, &config)?;
        candidates.push(FoundImage {
            doc,
            manifest,
            config,
            layers,
            references,
        });
    }
    Ok(candidates)
}

/// Adds the names in `manifest.json` to images that were found in the layout beside it.
pub(super) fn add_names(source: &Source, bytes: &[u8], found: &mut [FoundImage]) -> Result<()> {
    let object = format!("{}: manifest.json", source.object);
    for saved in parse::<Vec<SavedImage>>(&object, bytes)? {
        let hex = saved
            .config
            .rsplit('/')
            .next()
            .unwrap_or_default()
            .trim_end_matches(".json");
        let Ok(id) = Digest::from_hex(hex) else {
            continue;
        };
        for candidate in found.iter_mut().filter(|candidate| candidate.doc.id == id) {
            candidate.references.extend(parse_names(
                &object,
                saved.repo_tags.as_deref().unwrap_or_default(),
            )?);
        }
    }
    Ok(())
}
