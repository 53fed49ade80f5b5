//! Saves folders as one snapshot.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use rustic_core::BackupOptions;
use rustic_core::repofile::SnapshotFile;

use super::Session;
use super::snapshots::{self, CLUSTER_TAG, GROUP_TAG, describe};
use super::source::Source;
use crate::child::progress;
use crate::error::{ErrorKind, Result};
use crate::request::{Backup, Folder, Phase, Saved};

const METADATA_BYTES_MAX: usize = 1 << 20;

pub(super) fn backup(session: Session, mut request: Backup) -> Result<Saved> {
    // Trees are written in the order of their names.
    (request.folders).sort_by(|a, b| Path::new(&a.path).cmp(Path::new(&b.path)));
    check_paths(&request.folders)?;
    let file = snapshot_file(&request)?;
    session.lock()?;
    progress::begin(Phase::Saving);

    let readable = snapshots::read_all(&session)?.into_iter().flatten();
    let parent = (readable.map(|file| describe(&file)))
        .filter(|old| old.cluster == request.cluster && old.group == request.group)
        .filter(|old| old.host == request.host)
        .max_by_key(|old| old.time);
    let mut options = BackupOptions::default();
    options.parent_opts.force = parent.is_none();
    options.parent_opts.parents = parent.into_iter().map(|parent| parent.id).collect();
    // rustic_core 0.13 has this option reversed: it compares inodes only if the option is set.
    options.parent_opts.ignore_inode = true;

    let folders = request.folders;
    let paths: Vec<_> = folders.iter().map(|one| PathBuf::from(&one.path)).collect();
    let repository = session.repository.to_indexed_ids()?;
    let file = repository.archive(&options, &Source { folders }, file, &paths)?;
    let files_read = (file.summary.as_ref()).map_or(0, |all| all.files_new + all.files_changed);
    Ok(Saved {
        snapshot: describe(&file),
        files_read,
        warnings: Vec::new(),
    })
}

fn snapshot_file(request: &Backup) -> Result<SnapshotFile> {
    let invalid = |problem| ErrorKind::Invalid.error(format!("invalid backup: {problem}"));
    let is_reserved = |tag: &String| tag.starts_with(CLUSTER_TAG) || tag.starts_with(GROUP_TAG);
    if request.cluster.is_empty()
        || request.group.is_empty()
        || request.tags.iter().any(is_reserved)
    {
        return Err(invalid("it needs exactly one cluster and one group"));
    }
    let metadata = serde_json::to_string(&request.metadata).expect("strings are valid JSON");
    if metadata.len() > METADATA_BYTES_MAX {
        return Err(invalid("its labels exceed 1 MiB"));
    }
    let time =
        Timestamp::try_from(request.time).map_err(|_| invalid("its time is out of range"))?;
    let mut file = SnapshotFile {
        time: time.to_zoned(TimeZone::UTC),
        program_version: concat!("clusterd ", env!("CARGO_PKG_VERSION")).to_owned(),
        hostname: request.host.clone(),
        description: Some(metadata),
        ..SnapshotFile::default()
    };
    file.tags.add(format!("{CLUSTER_TAG}{}", request.cluster));
    file.tags.add(format!("{GROUP_TAG}{}", request.group));
    for tag in &request.tags {
        file.tags.add(tag.clone());
    }
    Ok(file)
}

/// `folders` is sorted by path.
fn check_paths(folders: &[Folder]) -> Result<()> {
    if folders.is_empty() {
        return Err(ErrorKind::Invalid.error("invalid backup: it has no folder"));
    }
    for (index, Folder { path, .. }) in folders.iter().enumerate() {
        let is_plain = (path.strip_prefix('/'))
            .is_some_and(|rest| rest.split('/').all(|name| !matches!(name, "" | "." | "..")));
        if !is_plain || index > 0 && Path::new(path).starts_with(&folders[index - 1].path) {
            return Err(ErrorKind::Invalid.error(format!(
                "invalid backup: the path {path:?} must be absolute and outside the other paths"
            )));
        }
    }
    Ok(())
}
