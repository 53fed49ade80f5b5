//! Reads snapshots. Cluster and group are tags, so that `restic snapshots --tag` selects by them.

use std::time::SystemTime;

use rustic_core::repofile::{SnapshotFile, SnapshotId};

use super::Session;
use crate::error::{ErrorKind, Result, damaged};
use crate::parallel;
use crate::request::{List, Snapshot};

pub const CLUSTER_TAG: &str = "cluster=";
pub const GROUP_TAG: &str = "group=";
const READERS: usize = 16;

pub(super) fn list(session: &Session, filter: &List) -> Result<Vec<Snapshot>> {
    let matches = |snapshot: &Snapshot| {
        (filter.cluster.iter()).all(|cluster| snapshot.cluster == *cluster)
            && (filter.group.iter()).all(|group| snapshot.group == *group)
            && (filter.path.iter()).all(|path| snapshot.paths.contains(path))
    };
    let mut snapshots = Vec::new();
    for file in read_all(session)?.iter().flatten() {
        snapshots.extend(Some(describe(file)).filter(matches));
    }
    snapshots.sort_by(|a, b| (a.time, &a.id).cmp(&(b.time, &b.id)));
    Ok(snapshots)
}

/// Returns all snapshots, with an error in place of each damaged one.
pub(super) fn read_all(session: &Session) -> Result<Vec<Result<SnapshotFile>>> {
    let ids: Vec<SnapshotId> = session.repository.list()?.collect();
    let files = parallel::map(&ids, READERS, |id| match read(session, id) {
        // Another process may have forgotten the snapshot since the listing.
        Err(_) if (session.store.read(&path(id), None)?).is_none() => Ok(None),
        result => Ok(Some(result)),
    })?;
    Ok(files.into_iter().flatten().collect())
}

/// Returns the snapshot whose ID starts with `prefix`.
pub(super) fn find(session: &Session, prefix: &str) -> Result<SnapshotFile> {
    let ids = session.repository.list::<SnapshotId>()?;
    let found: Vec<_> = ids.filter(|id| id.to_hex().starts_with(prefix)).collect();
    match &found[..] {
        [id] if !prefix.is_empty() => read(session, id),
        [] => Err(ErrorKind::NotFound.error(format!("the repository has no snapshot {prefix:?}"))),
        _ => Err(ErrorKind::Invalid.error(format!(
            "the snapshot ID {prefix:?} is ambiguous: give more digits"
        ))),
    }
}

fn read(session: &Session, id: &SnapshotId) -> Result<SnapshotFile> {
    let mut file: SnapshotFile = (session.repository.get_file(id))
        .map_err(|_| damaged(format!("the file {} is unreadable", path(id))))?;
    file.id = *id;
    Ok(file)
}

fn path(id: &SnapshotId) -> String {
    format!("snapshots/{}", id.to_hex().as_str())
}

pub fn describe(file: &SnapshotFile) -> Snapshot {
    let tagged = |prefix| {
        let value = file.tags.iter().find_map(|tag| tag.strip_prefix(prefix));
        value.unwrap_or_default().to_owned()
    };
    let is_free = |tag: &&String| !tag.starts_with(CLUSTER_TAG) && !tag.starts_with(GROUP_TAG);
    let metadata = file.description.as_deref().map(serde_json::from_str);
    let summary = file.summary.clone().unwrap_or_default();
    Snapshot {
        id: file.id.to_hex().to_string(),
        time: SystemTime::from(file.time.timestamp()).max(SystemTime::UNIX_EPOCH),
        cluster: tagged(CLUSTER_TAG),
        group: tagged(GROUP_TAG),
        host: file.hostname.clone(),
        paths: file.paths.iter().cloned().collect(),
        tags: file.tags.iter().filter(is_free).cloned().collect(),
        metadata: metadata.and_then(Result::ok).unwrap_or_default(),
        files: summary.total_files_processed,
        bytes: summary.total_bytes_processed,
        bytes_added: summary.data_added_packed,
        sizes: [].into(),
    }
}
