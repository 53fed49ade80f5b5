//! Index of the stored images, kept in one file. Files of the store that the index doesn't refer to are garbage.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::remote_blobs::RemoteBlob;
use crate::digest::{Digest, ImageId};
use crate::error::{Error, Result};
use crate::reference::Reference;

const VERSION: u32 = 1;
pub(super) const FILE: &str = "index.json";
/// Minimum length of an id prefix. Shorter texts are only looked up as names.
const ID_PREFIX_MIN: usize = 4;

/// Layer of a stored image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LayerRecord {
    /// Digest of the uncompressed tar archive.
    pub diff_id: Digest,
    /// Digest that identifies the layer together with all layers below it.
    pub chain_id: Digest,
    /// Unpacked size in bytes.
    pub bytes: u64,
}

/// Stored image.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ImageRecord {
    pub(crate) manifest: Digest,
    /// Digests of indexes that led to this image. It is found by them, too.
    pub(crate) list_digests: BTreeSet<Digest>,
    pub(crate) references: BTreeSet<Reference>,
    pub(crate) created: Option<String>,
    pub(crate) layers: Vec<LayerRecord>,
    /// True if the image came from a registry and can be pulled again.
    pub(crate) pulled: bool,
    /// Time of the last use by a container, or else of the load or pull, in seconds since 1970.
    pub(crate) last_used_s: u64,
}

/// Origin of a name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagOrigin {
    /// Time of the pull, build, load or tag on any node, in milliseconds since 1970.
    pub at_ms: u64,
    /// Digest of the image in the name's registry, if it was pulled or pushed.
    pub digest: Option<Digest>,
}

/// All stored images, by id.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Index {
    version: u32,
    pub(crate) images: BTreeMap<ImageId, ImageRecord>,
    /// Base of each image that was built or committed on this node.
    #[serde(default)]
    pub(super) parents: BTreeMap<ImageId, ImageId>,
    /// Names that came from a load or tag, not from a registry.
    #[serde(default)]
    pub(super) local_names: BTreeSet<Reference>,
    #[serde(default)]
    pub(super) origins: BTreeMap<Reference, TagOrigin>,
    /// Blobs of layers in registries by diff id, newest first.
    #[serde(default)]
    pub(super) remote_blobs: BTreeMap<Digest, Vec<RemoteBlob>>,
    /// Copy of each image that was packed again.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) repacked: BTreeMap<ImageId, ImageId>,
    /// Images whose files may not be on disk yet. The index file leaves them out.
    #[serde(skip)]
    pub(super) unsynced: BTreeSet<ImageId>,
    /// Images of all holds, once for each.
    #[serde(skip)]
    pub(super) held: Vec<ImageId>,
}

/// Result of removing an image.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Removed {
    /// Removed names.
    pub untagged: Vec<Reference>,
    /// Id of the image if it was deleted.
    pub deleted: Option<ImageId>,
}

impl Index {
    /// Reads the store's index. Returns an empty one if the file doesn't exist.
    pub(crate) fn read(dir: &Path) -> Result<Self> {
        let path = dir.join(FILE);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(Error::io("read", &path)(error)),
        };
        let damaged = |reason: String| Error::DamagedIndex {
            path: path.clone(),
            reason,
        };
        let index: Self =
            serde_json::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
        if index.version > VERSION {
            return Err(damaged(format!(
                "it has version {}, but this clusterd supports only {VERSION}",
                index.version
            )));
        }
        Ok(index)
    }

    /// Writes the index. After a crash, the file has either the old or the new content. All files that the index
    /// refers to must be synced before.
    pub(crate) fn write(&mut self, dir: &Path) -> Result<()> {
        self.version = VERSION;
        let names: BTreeSet<&Reference> = self
            .images
            .values()
            .flat_map(|record| &record.references)
            .collect();
        self.local_names.retain(|name| names.contains(name));
        self.origins.retain(|name, _| names.contains(name));
        self.parents
            .retain(|id, parent| self.images.contains_key(id) && self.images.contains_key(parent));
        self.repacked
            .retain(|id, copy| self.images.contains_key(id) && self.images.contains_key(copy));
        let layers = self.images.values().flat_map(|record| &record.layers);
        let diff_ids: BTreeSet<Digest> = layers.map(|layer| layer.diff_id).collect();
        self.remote_blobs.retain(|id, _| diff_ids.contains(id));
        let mut synced = self.clone();
        for id in &self.unsynced {
            synced.delete(*id);
        }
        let path = dir.join(FILE);
        let bytes =
            serde_json::to_vec(&synced).map_err(|error| Error::io("write", &path)(error.into()))?;
        support::atomic_file::write(&path, &bytes).map_err(Error::io("write", &path))
    }

    /// Finds an image by name, name with a digest, id, or prefix of an id.
    pub(crate) fn find(&self, name: &str) -> Result<Option<ImageId>> {
        if let Some(prefix) = name.strip_prefix("sha256:") {
            return self.find_id(name, prefix);
        }
        if is_hex(name) && name.len() == 64 {
            return self.find_id(name, name);
        }
        let reference: Reference = name.parse()?;
        if let Some(id) = self.find_reference(&reference) {
            return Ok(Some(id));
        }
        if is_hex(name) && name.len() >= ID_PREFIX_MIN {
            self.find_id(name, name)
        } else {
            Ok(None)
        }
    }

    /// Finds an image by its full name. A digest identifies the content in any repository; without one, the tag
    /// decides.
    pub(crate) fn find_reference(&self, reference: &Reference) -> Option<ImageId> {
        let matches = |record: &ImageRecord| match reference.digest() {
            Some(digest) => record.manifest == digest || record.list_digests.contains(&digest),
            None => record.references.contains(reference),
        };
        self.images
            .iter()
            .find(|(_, record)| matches(record))
            .map(|(id, _)| *id)
    }

    fn find_id(&self, written: &str, prefix: &str) -> Result<Option<ImageId>> {
        if !is_hex(prefix) || prefix.is_empty() || prefix.len() > 64 {
            let reason = "an image id is up to 64 hex digits".to_owned();
            return Err(Error::BadReference {
                forms: "NAME[:TAG] or an id",
                name: written.chars().take(300).collect(),
                reason,
            });
        }
        let found: Vec<ImageId> = self
            .images
            .keys()
            .filter(|id| id.hex().starts_with(prefix))
            .copied()
            .collect();
        match found.as_slice() {
            [] => Ok(None),
            [id] => Ok(Some(*id)),
            several => Err(Error::AmbiguousId {
                prefix: written.to_owned(),
                candidates: several
                    .iter()
                    .take(5)
                    .map(Digest::short)
                    .collect::<Vec<_>>()
                    .join(", "),
            }),
        }
    }

    /// Adds an image, or merges it with its existing record. Removes its names from other images.
    pub(crate) fn add(&mut self, id: ImageId, mut record: ImageRecord) {
        for name in &record.references {
            self.renew(id, name);
        }
        self.unsynced.remove(&id);
        if record.pulled {
            self.local_names
                .retain(|name| !record.references.contains(name));
        } else {
            self.local_names.extend(record.references.iter().cloned());
        }
        for (other, existing) in &mut self.images {
            if *other != id {
                existing
                    .references
                    .retain(|reference| !record.references.contains(reference));
            }
        }
        if let Some(old) = self.images.remove(&id) {
            if old.manifest != record.manifest {
                record.list_digests.insert(old.manifest);
            }
            record.list_digests.extend(old.list_digests);
            record.references.extend(old.references);
            record.pulled |= old.pulled;
        }
        self.images.insert(id, record);
    }

    /// Adds an unnamed image whose files aren't synced, unless the index has it.
    pub(super) fn add_unsynced(
        &mut self,
        id: ImageId,
        record: ImageRecord,
        parent: Option<ImageId>,
    ) {
        if self.images.contains_key(&id) {
            return;
        }
        let parent = parent.filter(|parent| self.images.contains_key(parent));
        self.parents.extend(parent.map(|parent| (id, parent)));
        self.images.insert(id, record);
        self.unsynced.insert(id);
    }

    /// Records that an image gets a name now. The time grows even if it came from a node whose clock is ahead.
    pub(super) fn renew(&mut self, id: ImageId, name: &Reference) {
        let stays = self.find_reference(name) == Some(id);
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let origin = self.origins.entry(name.clone()).or_default();
        origin.at_ms = origin.at_ms.saturating_add(1).max(now.as_millis() as u64);
        origin.digest = origin.digest.filter(|_| stays);
    }

    /// Moves a name to an image.
    pub(super) fn tag(&mut self, id: ImageId, name: Reference) {
        self.renew(id, &name);
        for (other, record) in &mut self.images {
            if *other == id {
                record.references.insert(name.clone());
            } else {
                record.references.remove(&name);
            }
        }
        self.local_names.insert(name);
    }

    /// Removes an image. Its parent becomes the parent of its children.
    pub(super) fn delete(&mut self, id: ImageId) -> Option<ImageRecord> {
        if let Some(above) = self.parents.remove(&id) {
            for parent in self.parents.values_mut().filter(|parent| **parent == id) {
                *parent = above;
            }
        }
        self.parents.retain(|_, parent| *parent != id);
        self.unsynced.remove(&id);
        self.images.remove(&id)
    }

    /// Returns the ancestors of an image up to the first that has a name or was pulled, nearest first.
    pub(super) fn build_steps(&self, id: ImageId) -> Vec<ImageId> {
        let is_step = |id: &&ImageId| {
            self.images
                .get(id)
                .is_some_and(|record| record.references.is_empty() && !record.pulled)
        };
        let ancestors = std::iter::successors(self.parents.get(&id), |id| self.parents.get(id));
        ancestors
            .take(self.parents.len())
            .take_while(is_step)
            .copied()
            .collect()
    }

    /// Removes a name, or all names of an image given by id. Removes the image with its last name unless it is in
    /// use.
    pub(crate) fn remove(
        &mut self,
        name: &str,
        in_use: &BTreeSet<ImageId>,
        force: bool,
    ) -> Result<Option<Removed>> {
        let Some(id) = self.find(name)? else {
            return Ok(None);
        };
        let Some(record) = self.images.get_mut(&id) else {
            return Ok(None);
        };
        let tag = name
            .parse::<Reference>()
            .ok()
            .filter(|reference| record.references.contains(reference));
        if tag.is_none() && record.references.len() > 1 && !force {
            let names = record
                .references
                .iter()
                .map(Reference::familiar)
                .collect::<Vec<_>>()
                .join(", ");
            return Err(Error::SeveralNames {
                id: id.short(),
                names,
            });
        }
        let mut removed = Removed::default();
        let untagged: Vec<Reference> = match tag {
            Some(tag) => vec![tag],
            None => record.references.iter().cloned().collect(),
        };
        let last = untagged.len() == record.references.len();
        if last && in_use.contains(&id) && !force {
            return Err(Error::InUse {
                name: name.to_owned(),
                id: id.short(),
            });
        }
        record
            .references
            .retain(|reference| !untagged.contains(reference));
        removed.untagged = untagged;
        if last && !in_use.contains(&id) && !self.held.contains(&id) {
            self.delete(id);
            self.delete_copy_of(id, |copy| in_use.contains(copy));
            removed.deleted = Some(id);
        }
        Ok(Some(removed))
    }

    /// Returns the names of files in `blobs/sha256` to keep.
    pub(crate) fn blobs(&self) -> BTreeSet<String> {
        self.images
            .iter()
            .flat_map(|(id, record)| {
                [id, &record.manifest]
                    .into_iter()
                    .chain(&record.list_digests)
            })
            .map(Digest::hex)
            .collect()
    }

    /// Returns the names of folders in `layers` to keep.
    pub(crate) fn layers(&self) -> BTreeSet<String> {
        self.images
            .values()
            .flat_map(|record| &record.layers)
            .map(|layer| layer.chain_id.hex())
            .collect()
    }
}

/// Converts a time to seconds since 1970.
pub(crate) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}

fn is_hex(text: &str) -> bool {
    text.bytes()
        .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn record(manifest: &[u8], names: &[&str]) -> ImageRecord {
        ImageRecord {
            manifest: Digest::of(manifest),
            list_digests: BTreeSet::new(),
            references: names.iter().map(|name| name.parse().unwrap()).collect(),
            created: None,
            layers: Vec::new(),
            pulled: false,
            last_used_s: 1000,
        }
    }

    fn index(images: &[(&[u8], &[&str])]) -> Index {
        let mut index = Index::default();
        for (name, names) in images {
            index.add(Digest::of(name), record(name, names));
        }
        index
    }

    #[test]
    fn images_are_found_by_name_digest_and_id_prefix() {
        let index = index(&[(b"a", &["redis", "redis:7"]), (b"b", &[])]);
        let (a, b) = (Digest::of(b"a"), Digest::of(b"b"));
        for (name, id) in [
            ("redis", Some(a)),
            ("docker.io/library/redis:7", Some(a)),
            ("redis:8", None),
            (&format!("redis@{a}"), Some(a)),
            (&format!("other/name:tag@{b}"), Some(b)),
            (&b.to_string(), Some(b)),
            (&b.hex(), Some(b)),
            (&b.hex()[..6], Some(b)),
            (&b.to_string()[..12], Some(b)),
            ("abcd", None),
        ] {
            assert_eq!(index.find(name).unwrap(), id, "{name}");
        }
        assert!(index.find("Bad Name").is_err());
        assert!(index.find("sha256:xyz").is_err());
    }

    #[test]
    fn a_shared_prefix_is_ambiguous() {
        let mut images = Index::default();
        for n in 0..40_u32 {
            images.add(Digest::of(&n.to_le_bytes()), record(&n.to_le_bytes(), &[]));
        }
        let shared = images
            .images
            .keys()
            .map(|id| id.hex()[..1].to_owned())
            .fold(BTreeMap::new(), |mut counts, p| {
                *counts.entry(p).or_insert(0) += 1;
                counts
            });
        let (prefix, _) = shared.into_iter().find(|(_, n)| *n > 1).unwrap();
        assert!(matches!(
            images.find(&format!("sha256:{prefix}")),
            Err(Error::AmbiguousId { .. })
        ));
    }

    #[test]
    fn a_name_moves_to_the_newer_image() {
        let index = index(&[(b"a", &["redis"]), (b"b", &["redis"])]);
        assert_eq!(index.find("redis").unwrap(), Some(Digest::of(b"b")));
        assert!(index.images[&Digest::of(b"a")].references.is_empty());
    }

    #[test]
    fn removal_respects_use_and_names() {
        let a = Digest::of(b"a");
        let free = BTreeSet::new();
        let used = BTreeSet::from([a]);
        let two: &[(&[u8], &[&str])] = &[(b"a", &["x:1", "x:2"])];
        let one: &[(&[u8], &[&str])] = &[(b"a", &["x:1"])];
        // Images, name, images in use, force; then the number of removed names and if the image is deleted, or the
        // error.
        for (images, name, in_use, force, expected) in [
            (two, "x:1".to_owned(), &free, false, Ok((1, false))),
            (two, "x:1".to_owned(), &used, false, Ok((1, false))),
            (two, a.hex(), &free, false, Err("several names")),
            (two, a.hex(), &free, true, Ok((2, true))),
            (two, a.hex(), &used, true, Ok((2, false))),
            (one, "x:1".to_owned(), &free, false, Ok((1, true))),
            (one, "x:1".to_owned(), &used, false, Err("in use")),
            (one, "x:1".to_owned(), &used, true, Ok((1, false))),
            (one, a.hex(), &used, false, Err("in use")),
            (one, format!("x@{a}"), &free, false, Ok((1, true))),
        ] {
            let mut index = index(images);
            match (index.remove(&name, in_use, force), expected) {
                (Ok(Some(removed)), Ok((untagged, deleted))) => {
                    assert_eq!(
                        (removed.untagged.len(), removed.deleted.is_some()),
                        (untagged, deleted),
                        "{name}"
                    );
                    assert_eq!(index.images.contains_key(&a), !deleted);
                }
                (Err(error), Err(text)) => assert!(error.to_string().contains(text), "{error}"),
                (got, expected) => panic!("{name}: {got:?} is not {expected:?}"),
            }
        }
        assert!(index(one).remove("y", &free, false).unwrap().is_none());
    }
}
