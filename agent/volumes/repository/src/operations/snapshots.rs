//! Reads snapshots. Cluster and group are tags, so that `restic snapshots --tag` selects by them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use rustic_core::FileType;
use rustic_core::repofile::{SnapshotFile, SnapshotId};
use serde::{Deserialize, Serialize};

use super::Session;
use crate::backend::path_of;
use crate::error::{ErrorKind, Result, lost};
use crate::parallel;
use crate::request::{List, Size, Snapshot};

pub const CLUSTER_TAG: &str = "cluster=";
pub const GROUP_TAG: &str = "group=";
/// Key of the [`Record`] in the metadata.
pub const RECORD_KEY: &str = "repository.record";
const READERS: usize = 16;

pub(super) fn list(session: &Session, filter: &List) -> Result<Vec<Snapshot>> {
    let matches = |snapshot: &Snapshot| {
        (filter.cluster.iter()).all(|cluster| snapshot.cluster == *cluster)
            && (filter.group.iter()).all(|group| snapshot.group == *group)
            && (filter.path.iter()).all(|path| snapshot.paths.contains(path))
    };
    let catalog = super::archive::catalog(session)?;
    let mut snapshots = Vec::from_iter(
        catalog
            .snapshots
            .iter()
            .filter(|snapshot| matches(snapshot))
            .cloned(),
    );
    for snapshot in &mut snapshots {
        let reach =
            |path: &String| Some((path.clone(), catalog.reach(snapshot, &snapshot.base(path)?)));
        snapshot.logs = snapshot.paths.iter().filter_map(reach).collect();
    }
    Ok(snapshots)
}

/// Returns all snapshots, with `None` in place of each damaged file.
pub(super) fn read_all(session: &Session) -> Result<Vec<(SnapshotId, Option<SnapshotFile>)>> {
    let ids: Vec<SnapshotId> = session.repository.list()?.collect();
    let files = parallel::map(&ids, READERS, |id| {
        // Another process may have forgotten the snapshot since the listing.
        let content = session.store.read(&path_of(FileType::Snapshot, id), None)?;
        Ok(content.map(|content| (*id, decode(session, id, &content))))
    })?;
    Ok(files.into_iter().flatten().collect())
}

/// Returns the snapshot whose ID starts with `prefix`.
pub(super) fn find(session: &Session, prefix: &str) -> Result<SnapshotFile> {
    let id = find_id(session, prefix)?;
    let path = path_of(FileType::Snapshot, &id);
    let content = session.store.read(&path, None)?.unwrap_or_default();
    decode(session, &id, &content).ok_or_else(|| lost(format!("the file {path} is unreadable")))
}

pub(super) fn find_id(session: &Session, prefix: &str) -> Result<SnapshotId> {
    let ids = session.repository.list::<SnapshotId>()?;
    let found: Vec<_> = ids.filter(|id| id.to_hex().starts_with(prefix)).collect();
    match found[..] {
        [id] if !prefix.is_empty() => Ok(id),
        [] => Err(ErrorKind::NotFound.error(format!("the repository has no snapshot {prefix:?}"))),
        _ => Err(ErrorKind::Invalid.error(format!(
            "the snapshot ID {prefix:?} is ambiguous: give more digits"
        ))),
    }
}

fn decode(session: &Session, id: &SnapshotId, content: &[u8]) -> Option<SnapshotFile> {
    let file = session.cipher.open_file(content, u64::MAX)?;
    Some(SnapshotFile { id: *id, ..file })
}

/// The facts that a backup adds to the metadata of its snapshot.
#[derive(Default, Serialize, Deserialize)]
pub struct Record {
    pub sizes: BTreeMap<String, Size>,
    /// Paths and IDs of the snapshots from [`crate::keep::before_loss`].
    pub held: BTreeSet<(String, String)>,
}

fn metadata(file: &SnapshotFile) -> (BTreeMap<String, String>, Option<Record>) {
    let text = file.description.as_deref().unwrap_or_default();
    let mut metadata: BTreeMap<String, String> = serde_json::from_str(text).unwrap_or_default();
    let record = metadata.remove(RECORD_KEY).unwrap_or_default();
    (metadata, serde_json::from_str(&record).ok())
}

/// The readable snapshots of one cluster and group, oldest first.
pub(super) struct Series {
    pub files: Vec<SnapshotFile>,
    pub snapshots: Vec<Snapshot>,
    /// [`Record::held`], from the newest record of each path.
    pub held: BTreeSet<(String, String)>,
}

impl Series {
    pub fn read(session: &Session, cluster: &str, group: &str) -> Result<Self> {
        let readable = read_all(session)?.into_iter().filter_map(|(_, file)| file);
        let mut all: Vec<_> = readable.map(|file| (describe(&file), file)).collect();
        all.retain(|(one, _)| one.cluster == cluster && one.group == group);
        all.sort_by_key(|(one, file)| (one.place(), one.time, file.id));
        let mut held = BTreeSet::new();
        for record in all.iter().filter_map(|(_, file)| metadata(file).1) {
            held.retain(|(path, _): &(String, String)| !record.sizes.contains_key(path));
            held.extend(record.held);
        }
        let (snapshots, files) = all.into_iter().unzip();
        Ok(Self {
            files,
            snapshots,
            held,
        })
    }
}

pub fn describe(file: &SnapshotFile) -> Snapshot {
    let tagged = |prefix| {
        let value = file.tags.iter().find_map(|tag| tag.strip_prefix(prefix));
        value.unwrap_or_default().to_owned()
    };
    let is_free = |tag: &&String| !tag.starts_with(CLUSTER_TAG) && !tag.starts_with(GROUP_TAG);
    let (metadata, record) = metadata(file);
    let summary = file.summary.clone().unwrap_or_default();
    let (files, bytes) = (summary.total_files_processed, summary.total_bytes_processed);
    let paths: Vec<_> = file.paths.iter().cloned().collect();
    let sizes = match (record, &paths[..]) {
        (Some(record), _) => record.sizes,
        // restic records no totals before 0.17.
        (None, [path]) if file.summary.is_some() => [(path.clone(), Size { files, bytes })].into(),
        (None, _) => BTreeMap::new(),
    };
    Snapshot {
        id: file.id.to_hex().to_string(),
        time: SystemTime::from(file.time.timestamp()).max(SystemTime::UNIX_EPOCH),
        cluster: tagged(CLUSTER_TAG),
        group: tagged(GROUP_TAG),
        host: file.hostname.clone(),
        paths,
        tags: file.tags.iter().filter(is_free).cloned().collect(),
        metadata,
        files,
        bytes,
        bytes_added: summary.data_added_packed,
        sizes,
        logs: BTreeMap::new(),
    }
}
