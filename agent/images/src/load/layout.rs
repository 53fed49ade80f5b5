//! Finds images in an OCI layout.

use std::collections::BTreeSet;

use super::found_image::{FoundImage, parse_names};
use super::source::Source;
use crate::digest::Digest;
use crate::documents::{
    Descriptor, INDEX_DEPTH_MAX, Index, NAME_ANNOTATION, Platform, REF_ANNOTATION, blob_name,
    is_index, parse, parse_image, parse_manifest, select,
};
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::reference::Reference;

/// Returns the images for this machine's platform.
pub(super) fn from_layout(source: &Source, index: &[u8]) -> Result<Vec<FoundImage>> {
    let object = format!("{}: index.json", source.object);
    let index: Index = parse(&object, index)?;
    let host = Platform::host();
    let foreign = |entry: &Descriptor| {
        entry.platform.as_ref().is_some_and(|p| {
            !p.os.is_empty() && (p.os != host.os || p.architecture != host.architecture)
        })
    };
    // A single image is accepted for any platform, because it may run in an emulator.
    let choose = index.manifests.len() > 1;
    let mut candidates: Vec<FoundImage> = Vec::new();
    // An image gets a name last, and so keeps it, if its variant suits this machine best.
    let mut entries: Vec<&Descriptor> = index.manifests.iter().collect();
    entries.sort_by_key(|entry| entry.fit(&host));
    for entry in entries {
        if choose && foreign(entry) {
            continue;
        }
        let candidate = from_manifest(source, &object, entry, &host)?;
        match candidates
            .iter_mut()
            .find(|known| known.doc.id == candidate.doc.id)
        {
            Some(known) => known.references.extend(candidate.references),
            None => candidates.push(candidate),
        }
    }
    if candidates.is_empty() {
        select(&object, &index, &host)?;
    }
    Ok(candidates)
}

fn from_manifest(
    source: &Source,
    object: &str,
    entry: &Descriptor,
    host: &Platform,
) -> Result<FoundImage> {
    let references = annotated(object, entry)?;
    let mut entry = entry.clone();
    let mut digest = entry.digest(object)?;
    let mut manifest = blob_document(source, object, &entry, "manifest")?;
    for depth in 0.. {
        if !(entry.is_index() || is_index(&manifest)) {
            break;
        }
        let object = format!("{}: index {digest}", source.object);
        if depth == INDEX_DEPTH_MAX {
            return Err(Error::invalid(
                object,
                Fault::Malformed("its indexes are nested too deeply".to_owned()),
            ));
        }
        let index: Index = parse(&object, &manifest)?;
        entry = select(&object, &index, host)?.clone();
        digest = entry.digest(&object)?;
        manifest = blob_document(source, &object, &entry, "manifest")?;
    }
    let object = format!("{}: manifest {digest}", source.object);
    let parsed = parse_manifest(&object, &manifest)?;
    let config = blob_document(source, &object, &parsed.config, "config")?;
    let doc = parse_image(&object, digest, &parsed, &config)?;
    let mut layers = Vec::new();
    for layer in &parsed.layers {
        let expected = layer.digest(&object)?;
        let staged = source.staged(&blob_name(&expected))?.ok_or_else(|| {
            Error::invalid(&object, Fault::MissingBlob(format!("layer {expected}")))
        })?;
        let blob = format!("{}: layer {expected}", source.object);
        if staged.digest != expected {
            return Err(Error::wrong_digest(blob, expected, staged.digest));
        }
        if staged.bytes != layer.size {
            return Err(Error::invalid(
                blob,
                Fault::WrongSize {
                    expected: layer.size,
                    actual: staged.bytes,
                },
            ));
        }
        layers.push(staged);
    }
    Ok(FoundImage {
        doc,
        manifest,
        config,
        layers,
        references,
    })
}

/// Reads a manifest or config and checks its digest.
fn blob_document(source: &Source, object: &str, entry: &Descriptor, what: &str) -> Result<Vec<u8>> {
    let expected = entry.digest(object)?;
    let bytes = source
        .document(&blob_name(&expected))?
        .ok_or_else(|| Error::invalid(object, Fault::MissingBlob(format!("{what} {expected}"))))?;
    match Digest::of(&bytes) {
        actual if actual == expected => Ok(bytes),
        actual => Err(Error::wrong_digest(
            format!("{}: {what} {expected}", source.object),
            expected,
            actual,
        )),
    }
}

/// Returns the names in an entry's annotations. Ignores a bare tag such as `latest`, which lacks a repository.
fn annotated(object: &str, entry: &Descriptor) -> Result<BTreeSet<Reference>> {
    let mut texts: Vec<String> = entry
        .annotations
        .get(NAME_ANNOTATION)
        .cloned()
        .into_iter()
        .collect();
    if let Some(name) = entry.annotations.get(REF_ANNOTATION)
        && name.contains([':', '/', '@'])
    {
        texts.push(name.clone());
    }
    parse_names(object, &texts)
}
