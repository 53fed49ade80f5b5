//! Chooses the unused images to remove. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use super::index::{ImageRecord, Index, Removed, seconds};
use crate::digest::{Digest, ImageId};

/// Disk space counted for the config and manifest of an image, so that images without own layers are bounded too.
const DOCUMENT_BYTES: u64 = 64 << 10;

/// Limit for the unused images that have no name or can be pulled again.
#[derive(Debug, Clone, Copy)]
pub struct CacheLimit {
    /// Disk space that only such images take, in bytes.
    pub bytes_max: u64,
    /// Time after its last use for which an image is kept in any case. Covers containers that are about to start.
    pub grace: Duration,
    /// Current time.
    pub now: SystemTime,
}

/// Result of removing several images.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Removed images.
    pub removed: Vec<Removed>,
    /// Size of the layers that no image has any more, in bytes.
    pub freed_bytes: u64,
}

impl Index {
    /// Returns the size of all layers in bytes. Shared layers count once.
    pub(super) fn layer_bytes(&self) -> u64 {
        let listed = self.images.iter().filter(|(id, _)| !self.is_hidden(**id));
        let layers = listed.flat_map(|(_, record)| &record.layers);
        let sizes: BTreeMap<Digest, u64> =
            layers.map(|layer| (layer.chain_id, layer.bytes)).collect();
        sizes.values().sum()
    }

    /// Returns the candidates that are neither in use nor an unnamed build step of an image that stays.
    pub(super) fn unneeded(&self, candidates: &[ImageId], in_use: &[ImageId]) -> Vec<ImageId> {
        let mut unneeded: BTreeSet<&ImageId> = candidates.iter().collect();
        for id in in_use.iter().chain(&self.held) {
            unneeded.remove(id);
        }
        let staying: Vec<&ImageId> = self
            .images
            .keys()
            .filter(|id| !unneeded.contains(id))
            .collect();
        for step in staying.into_iter().flat_map(|id| self.build_steps(*id)) {
            unneeded.remove(&step);
        }
        candidates
            .iter()
            .filter(|id| unneeded.contains(id))
            .copied()
            .collect()
    }

    /// Returns the images to remove to meet the limit, least recently used first.
    pub(super) fn over_limit(&self, in_use: &[ImageId], limit: &CacheLimit) -> Vec<ImageId> {
        let replaceable = self
            .images
            .iter()
            .filter(|(id, record)| self.is_replaceable(record) && !self.is_hidden(**id));
        let replaceable: Vec<ImageId> = replaceable.map(|(id, _)| *id).collect();
        let cached: BTreeSet<ImageId> = self.unneeded(&replaceable, in_use).into_iter().collect();
        let (mut cached, kept): (Vec<_>, Vec<_>) =
            self.images.iter().partition(|(id, _)| cached.contains(id));
        let mut counted: BTreeSet<Digest> = kept
            .iter()
            .flat_map(|(_, record)| &record.layers)
            .map(|layer| layer.chain_id)
            .collect();
        cached.sort_by_key(|(_, record)| {
            (std::cmp::Reverse(record.last_used_s), record.layers.len())
        });
        let (mut bytes, mut over) = (0, Vec::new());
        for (id, record) in cached {
            let own = record
                .layers
                .iter()
                .filter(|layer| counted.insert(layer.chain_id));
            bytes += DOCUMENT_BYTES + own.map(|layer| layer.bytes).sum::<u64>();
            let unused_s = seconds(limit.now).abs_diff(record.last_used_s);
            if bytes > limit.bytes_max && unused_s >= limit.grace.as_secs() {
                over.push(*id);
            }
        }
        over.reverse();
        over
    }

    /// Does the same as [`Self::over_limit`], but only for the pulled images whose removal frees a layer.
    pub(super) fn pulled_over_limit(&self, in_use: &[ImageId], limit: &CacheLimit) -> Vec<ImageId> {
        let mut pulled = self.over_limit(in_use, limit);
        pulled.retain(|id| self.images[id].pulled);
        let staying = self.images.iter().filter(|(id, _)| !pulled.contains(id));
        let needed: BTreeSet<Digest> = staying
            .flat_map(|(_, record)| &record.layers)
            .map(|layer| layer.chain_id)
            .collect();
        pulled.retain(|id| {
            self.images[id]
                .layers
                .iter()
                .any(|layer| !needed.contains(&layer.chain_id))
        });
        pulled
    }

    /// Returns true if each name of the image can be pulled again.
    fn is_replaceable(&self, record: &ImageRecord) -> bool {
        record
            .references
            .iter()
            .all(|name| record.pulled && !self.local_names.contains(name))
    }

    /// Removes images, and their unnamed copies that are not in use.
    pub(super) fn delete_all(&mut self, ids: &[ImageId], in_use: &[ImageId]) -> Pruned {
        let before = self.layer_bytes();
        let removed = ids.iter().filter_map(|id| {
            let untagged = self.delete(*id)?.references.into_iter().collect();
            self.delete_copy_of(*id, |copy| in_use.contains(copy));
            Some(Removed {
                untagged,
                deleted: Some(*id),
            })
        });
        Pruned {
            removed: removed.collect(),
            // A copy that stays counts from now on.
            freed_bytes: before.saturating_sub(self.layer_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::index::LayerRecord;
    use super::super::index::tests::record;
    use super::*;

    fn id(name: &str) -> ImageId {
        Digest::of(name.as_bytes())
    }

    /// Returns an index whose images have a shared and an own layer of 10 MB each, and were used a second apart.
    fn index(images: &[(&str, &[&str], bool)]) -> Index {
        let layer = |name| LayerRecord {
            diff_id: id(name),
            chain_id: id(name),
            bytes: 10_000_000,
        };
        let mut index = Index::default();
        for (last_used_s, &(name, names, pulled)) in (0..).zip(images) {
            let layers = vec![layer("shared"), layer(name)];
            index.add(
                id(name),
                ImageRecord {
                    layers,
                    pulled,
                    last_used_s,
                    ..record(name.as_bytes(), names)
                },
            );
        }
        index
    }

    #[test]
    fn the_oldest_replaceable_images_exceed_the_limit() {
        let mut index = index(&[
            ("loaded", &["l"], false),
            ("used", &["u"], true),
            ("held", &[], false),
            ("renamed", &["r"], true),
            ("old", &["o"], true),
            ("unnamed", &[], false),
            ("new", &["n"], true),
        ]);
        index.held.push(id("held"));
        index.tag(id("renamed"), "mine".parse().unwrap());
        for (megabytes, grace_s, expected) in [
            (31, 0, &[][..]),
            (21, 0, &["old"]),
            (0, 0, &["old", "unnamed", "new"]),
            (0, 5, &["old", "unnamed"]),
        ] {
            let limit = CacheLimit {
                bytes_max: megabytes * 1_000_000,
                grace: Duration::from_secs(grace_s),
                now: SystemTime::UNIX_EPOCH + Duration::from_secs(10),
            };
            let expected: Vec<ImageId> = expected.iter().copied().map(id).collect();
            assert_eq!(
                index.over_limit(&[id("used")], &limit),
                expected,
                "{megabytes} MB"
            );
        }
    }

    #[test]
    fn a_tight_disk_costs_only_pulled_images_with_layers_of_their_own() {
        let mut index = index(&[
            ("loaded", &["l"], false),
            ("committed", &[], false),
            ("base", &["b"], true),
            ("used", &["u"], true),
            ("old", &["o"], true),
        ]);
        index.images.get_mut(&id("base")).unwrap().layers.pop();
        let limit = CacheLimit {
            bytes_max: 0,
            grace: Duration::ZERO,
            now: SystemTime::UNIX_EPOCH,
        };
        assert_eq!(index.pulled_over_limit(&[id("used")], &limit), [id("old")]);
    }

    #[test]
    fn build_steps_stay_with_their_image() {
        let mut index = index(&[
            ("one", &[], false),
            ("two", &[], false),
            ("app", &["app"], false),
        ]);
        index
            .parents
            .extend([(id("two"), id("one")), (id("app"), id("two"))]);
        let all = ["one", "two", "app"].map(id);
        assert_eq!(index.unneeded(&all[..2], &[]), []);
        assert_eq!(index.unneeded(&all, &[id("two")]), [id("app")]);
        assert_eq!(index.delete_all(&[id("two")], &[]).freed_bytes, 10_000_000);
        assert_eq!(index.build_steps(id("app")), [id("one")]);
    }
}
