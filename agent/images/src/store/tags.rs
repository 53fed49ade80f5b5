//! Age and origin of names, by which a cluster finds the newest image of a name.

use super::blobs::read_blob;
use super::handle::Store;
use super::index::TagOrigin;
use super::remote_blobs::RemoteBlob;
use crate::digest::{Digest, ImageId};
use crate::error::Result;
use crate::reference::Reference;

/// Result of a pull or push that later ones can use.
pub(crate) struct Publication {
    /// Digest that the name refers to in the registry.
    pub(crate) digest: Digest,
    /// Indexes and manifests to keep with the image.
    pub(crate) documents: Vec<Vec<u8>>,
    /// Blobs of layers by diff id.
    pub(crate) blobs: Vec<(Digest, RemoteBlob)>,
}

impl Store {
    /// Lets the caller reuse the results of its next lookups until this time. A change of names returns no earlier, so
    /// whoever has seen a change complete never gets an older result.
    pub fn allow_reuse(&self, until: std::time::Instant) {
        self.inner.allow_reuse(until);
    }

    /// Returns the origin of a name, which is empty if an earlier release stored the name.
    pub fn tag_origin(&self, name: &Reference) -> TagOrigin {
        self.inner
            .read(|index| index.origins.get(name).copied())
            .unwrap_or_default()
    }

    /// Gives an image the name that it has elsewhere in the cluster, unless this node has set that name later.
    pub fn adopt_tag(&self, id: ImageId, name: &Reference, origin: TagOrigin) -> Result<()> {
        self.inner.sync_and_change(|index| {
            let Some(record) = index.images.get_mut(&id) else {
                return Ok(());
            };
            record
                .list_digests
                .extend(origin.digest.filter(|digest| *digest != record.manifest));
            let is_newer = index
                .origins
                .get(name)
                .is_none_or(|own| own.at_ms <= origin.at_ms);
            if name.digest().is_none() && is_newer {
                index.tag(id, name.clone());
                // Without a registry, this copy may become the last one, so it is never collected.
                if origin.digest.is_some() {
                    index.local_names.remove(name);
                }
                index.origins.insert(name.clone(), origin);
            }
            Ok(())
        })
    }

    /// Records how the registry of `name` has the image.
    pub(crate) fn note_publication(
        &self,
        id: ImageId,
        name: &Reference,
        publication: Publication,
    ) -> Result<()> {
        let _ingest = self.inner.ingest();
        // These files aren't synced. A damaged one fails its digest and is requested again.
        for document in &publication.documents {
            let digest = Digest::of(document);
            if read_blob(&self.inner.dir, digest).is_err() {
                self.inner.put_blob(&digest, document)?;
            }
        }
        let digest = publication.digest;
        self.inner.change(|index| {
            if let Some(record) = index.images.get_mut(&id) {
                if record.manifest != digest {
                    record.list_digests.insert(digest);
                }
                if record.references.contains(name) {
                    index.origins.entry(name.clone()).or_default().digest = Some(digest);
                }
            }
            for (diff_id, blob) in publication.blobs {
                index.add_remote_blob(diff_id, blob);
            }
            Ok(())
        })
    }
}
