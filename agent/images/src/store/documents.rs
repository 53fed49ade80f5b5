//! Indexes, manifests and configs by digest, so that a registry is asked for each only once.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use super::blobs::read_blob;
use super::state::Inner;
use crate::digest::Digest;

/// Limits of the documents in memory.
const RECENT_BYTES_MAX: usize = 1 << 20;
const RECENT_MAX: usize = 256;

/// Documents that registries have sent last, oldest first. They serve lookups of images that this node doesn't store.
#[derive(Default)]
pub(super) struct RecentDocuments(Mutex<VecDeque<(Digest, Vec<u8>)>>);

impl RecentDocuments {
    fn get(&self, digest: Digest) -> Option<Vec<u8>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, document) = all.iter().find(|(own, _)| *own == digest)?;
        Some(document.clone())
    }

    fn add(&self, document: &[u8]) {
        let digest = Digest::of(document);
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(own, _)| *own != digest);
        all.push_back((digest, document.to_vec()));
        while all.len() > RECENT_MAX
            || all.iter().map(|(_, kept)| kept.len()).sum::<usize>() > RECENT_BYTES_MAX
        {
            all.pop_front();
        }
    }
}

impl Inner {
    /// Returns the document with this digest from memory or disk.
    pub(crate) fn document(&self, digest: Digest) -> Option<Vec<u8>> {
        let recent = self.recent_documents.get(digest);
        recent.or_else(|| read_blob(&self.dir, digest).ok())
    }

    /// Keeps a document in memory until newer ones displace it.
    pub(crate) fn remember_document(&self, document: &[u8]) {
        self.recent_documents.add(document);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_documents_displace_the_oldest() {
        for (count, size) in [(RECENT_MAX + 1, 8), (3, RECENT_BYTES_MAX / 2)] {
            let recent = RecentDocuments::default();
            let document = |n: usize| n.to_le_bytes().repeat(size / 8);
            (0..count).for_each(|n| recent.add(&document(n)));
            assert!(recent.get(Digest::of(&document(0))).is_none());
            assert!(recent.get(Digest::of(&document(1))).is_some());
        }
    }
}
