//! Lists and removes the content of the build cache.

use crate::error::Result;
use crate::workspace::Workspace;
use images::{Digest, ImageId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CacheKind {
    Step,
    /// A folder of `RUN --mount=type=cache`.
    Mount,
    /// A copy of a client's folder.
    Context,
}

/// One item of the build cache.
#[derive(Debug, Clone)]
pub struct CacheRecord {
    /// Id of a step's image, or name of a folder.
    pub id: Digest,
    pub kind: CacheKind,
    pub description: String,
    pub bytes: u64,
    pub used_at: SystemTime,
    pub is_in_use: bool,
    /// True for a step whose layer belongs to an image, so that removing the step frees nothing.
    pub is_shared: bool,
}

/// Chooses the records that a prune removes: the least recently used first, and none that is in use.
pub struct Prune<'a> {
    /// Includes shared steps.
    pub all: bool,
    /// Records that were used later stay.
    pub until: SystemTime,
    /// Size of the unshared records that stay.
    pub keep_bytes: u64,
    pub filter: &'a dyn Fn(&CacheRecord) -> bool,
}

impl Prune<'_> {
    fn choose(&self, mut records: Vec<CacheRecord>) -> Vec<CacheRecord> {
        let own_bytes = |record: &CacheRecord| if record.is_shared { 0 } else { record.bytes };
        let mut bytes: u64 = records.iter().map(own_bytes).sum();
        records.sort_by_key(|record| record.used_at);
        records.retain(|record| {
            let is_chosen = (self.keep_bytes == 0 || bytes > self.keep_bytes)
                && !record.is_in_use
                && (self.all || !record.is_shared)
                && record.used_at <= self.until
                && (self.filter)(record);
            bytes -= if is_chosen { own_bytes(record) } else { 0 };
            is_chosen
        });
        records
    }
}

pub(crate) fn records(workspace: &Workspace) -> Vec<CacheRecord> {
    let mut records = steps(workspace);
    for (folders, kind) in [
        (&workspace.cache_mounts, CacheKind::Mount),
        (&workspace.contexts, CacheKind::Context),
    ] {
        records.extend(folders.list().into_iter().map(|usage| CacheRecord {
            id: usage.name,
            kind,
            description: usage.description,
            bytes: usage.bytes,
            used_at: usage.used_at,
            is_in_use: usage.is_in_use,
            is_shared: false,
        }));
    }
    records
}

fn steps(Workspace { images, steps, .. }: &Workspace) -> Vec<CacheRecord> {
    let used: BTreeMap<ImageId, SystemTime> = steps.images().into_iter().collect();
    let (all, mut shared) = (images.list(), BTreeSet::new());
    for image in &all {
        if !image.references.is_empty() || !used.contains_key(&image.id) {
            shared.insert(image.id);
            shared.extend(images.build_steps(image.id));
        }
    }
    let record = |image: &images::ImageInfo| {
        let used_at = *used.get(&image.id)?;
        let config = images.config_json(image.id).ok()?;
        let last = config["history"].as_array().and_then(|all| all.last());
        let instruction = last.and_then(|entry| entry["created_by"].as_str());
        Some(CacheRecord {
            id: image.id,
            kind: CacheKind::Step,
            description: instruction.unwrap_or_default().into(),
            bytes: image.rootfs.last().map_or(0, |layer| layer.bytes),
            used_at,
            is_in_use: false,
            is_shared: shared.contains(&image.id),
        })
    };
    all.iter().filter_map(record).collect()
}

/// Returns the removed records. A step whose layer remains has no size.
pub(crate) fn prune(
    workspace: &Workspace,
    prune: &Prune<'_>,
    in_use: &[ImageId],
) -> Result<Vec<CacheRecord>> {
    let chosen = prune.choose(records(workspace));
    let steps = chosen
        .iter()
        .filter(|record| record.kind == CacheKind::Step);
    let steps: Vec<ImageId> = steps.map(|record| record.id).collect();
    let pruned = workspace.images.prune(&steps, false, in_use)?.removed;
    let deleted: BTreeSet<ImageId> = pruned.iter().filter_map(|image| image.deleted).collect();
    let forgotten = match prune.all {
        true => steps.into_iter().collect(),
        false => deleted.clone(),
    };
    workspace.steps.retain(|id| !forgotten.contains(&id));
    let mut removed = Vec::new();
    for mut record in chosen {
        let is_removed = match record.kind {
            CacheKind::Step => forgotten.contains(&record.id),
            CacheKind::Mount => workspace.remove_folder(&workspace.cache_mounts, record.id)?,
            CacheKind::Context => workspace.remove_folder(&workspace.contexts, record.id)?,
        };
        if record.kind == CacheKind::Step && !deleted.contains(&record.id) {
            record.bytes = 0;
        }
        removed.extend(is_removed.then_some(record));
    }
    Ok(removed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn the_oldest_records_beyond_the_kept_size_are_chosen() {
        let at = |second| UNIX_EPOCH + Duration::from_secs(second);
        let record = |(second, name): (u64, &str)| CacheRecord {
            id: Digest::of(name.as_bytes()),
            kind: CacheKind::Step,
            description: name.into(),
            bytes: 10,
            used_at: at(second),
            is_in_use: name == "used",
            is_shared: name == "shared",
        };
        let records: Vec<_> = (0..)
            .zip(["used", "shared", "old", "new"])
            .map(record)
            .collect();
        for (all, until, keep_bytes, expected) in [
            (false, 9, 0, &["old", "new"][..]),
            (true, 9, 0, &["shared", "old", "new"]),
            (false, 2, 0, &["old"]),
            (false, 9, 20, &["old"]),
            (true, 9, 30, &[]),
        ] {
            let prune = Prune {
                all,
                until: at(until),
                keep_bytes,
                filter: &|_| true,
            };
            let chosen = prune.choose(records.clone());
            let names: Vec<&str> = chosen.iter().map(|record| &*record.description).collect();
            assert_eq!(names, expected);
        }
    }
}
