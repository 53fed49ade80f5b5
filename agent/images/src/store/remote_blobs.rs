//! Repositories that have the stored layers, so that a push can mount a layer instead of uploading it.
//!
//! Only blobs that this node has downloaded or compressed are listed. A manifest alone could name any blob for a layer
//! that the store already has.

use serde::{Deserialize, Serialize};

use super::handle::Store;
use super::index::Index;
use crate::digest::Digest;
use crate::reference::Reference;

/// Maximum number of repositories that are kept for a layer.
const PER_LAYER_MAX: usize = 4;

/// Layer in a repository, compressed by gzip.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemoteBlob {
    pub(crate) registry: String,
    pub(crate) repository: String,
    pub(crate) digest: Digest,
    pub(crate) size: u64,
}

impl RemoteBlob {
    pub(crate) fn new(name: &Reference, digest: Digest, size: u64) -> Self {
        Self {
            registry: name.registry().to_owned(),
            repository: name.repository().to_owned(),
            digest,
            size,
        }
    }
}

impl Index {
    pub(super) fn add_remote_blob(&mut self, diff_id: Digest, blob: RemoteBlob) {
        let known = self.remote_blobs.entry(diff_id).or_default();
        known.retain(|old| (&old.registry, &old.repository) != (&blob.registry, &blob.repository));
        known.insert(0, blob);
        known.truncate(PER_LAYER_MAX);
    }
}

impl Store {
    /// Returns the blobs of a layer in the registry of `name`: that of its repository first, then the newest.
    pub(crate) fn remote_blobs(&self, diff_id: Digest, name: &Reference) -> Vec<RemoteBlob> {
        let mut blobs = self
            .inner
            .read(|index| index.remote_blobs.get(&diff_id).cloned())
            .unwrap_or_default();
        blobs.retain(|blob| blob.registry == name.registry());
        blobs.sort_by_key(|blob| blob.repository != name.repository());
        blobs
    }
}
