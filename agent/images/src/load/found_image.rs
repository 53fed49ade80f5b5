//! Images found in an archive or layout.

use std::collections::BTreeSet;

use super::staged_file::StagedFile;
use crate::documents::ParsedImage;
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::reference::Reference;

/// Image whose files have all been found. Its layers aren't in the store yet.
pub(super) struct FoundImage {
    pub(super) doc: ParsedImage,
    pub(super) manifest: Vec<u8>,
    pub(super) config: Vec<u8>,
    pub(super) layers: Vec<StagedFile>,
    pub(super) references: BTreeSet<Reference>,
}

/// Parses image names. Removes digests and keeps only names with a tag, because the store finds images by digest
/// anyway.
pub(super) fn parse_names(object: &str, texts: &[String]) -> Result<BTreeSet<Reference>> {
    let mut names = BTreeSet::new();
    for text in texts {
        match text.parse::<Reference>() {
            Ok(reference) => names.extend(reference.without_digest()),
            Err(Error::BadReference { name, reason, .. }) => {
                return Err(Error::invalid(object, Fault::BadName { name, reason }));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(names)
}
