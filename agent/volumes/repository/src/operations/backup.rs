//! Saves folders or a stream as one snapshot.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use rustic_core::repofile::{BlobType, IndexFile, SnapshotFile};
use rustic_core::{BackupOptions, FileType, Id, TreeId};

use super::index::{self, Index, Verify};
use super::snapshots::{CLUSTER_TAG, GROUP_TAG, RECORD_KEY, Record, Series, describe};
use super::source::Source;
use super::{Session, blobs};
use crate::child::{failure, progress};
use crate::error::{ErrorKind, Result, damaged, lost};
use crate::keep;
use crate::postgres::Identity;
use crate::request::{Backup, Phase, Saved, Size};

const METADATA_BYTES_MAX: usize = 1 << 20;

pub(super) fn backup(session: &Session, mut request: Backup) -> Result<Saved> {
    // Trees are written in the order of their names.
    (request.folders).sort_by(|a, b| Path::new(&a.path).cmp(Path::new(&b.path)));
    let paths = checked_paths(&request)?;
    let draft = snapshot_file(&request)?;
    let source = Source::open(&request, draft.time.timestamp())?;
    session.lock()?;
    progress::begin(Phase::Saving);

    let series = Series::read(session, &request.cluster, &request.group)?;
    let archive = |parent: Option<String>, verify| -> Result<_> {
        let mut options = BackupOptions::default();
        options.parent_opts.force = parent.is_none();
        options.parent_opts.parents = parent.into_iter().collect();
        // rustic_core 0.13 has this option reversed: it compares inodes only if the option is set.
        options.parent_opts.ignore_inode = true;
        let is_damaged = !index::survey(session, verify)?.is_empty();
        let repository = session.reopen()?.to_indexed_ids()?;
        Ok((
            repository.archive(&options, &source, draft.clone(), &paths)?,
            is_damaged,
        ))
    };
    let parent = (series.snapshots.iter()).rfind(|old| old.host == request.host);
    let (mut file, is_damaged) = match parent.filter(|_| request.stream.is_none()) {
        None => archive(None, Verify::Doubles)?,
        Some(parent) => {
            match failure::tolerate_warnings(|| archive(Some(parent.id.clone()), Verify::Doubles)) {
                // The parent is incomplete, and rustic_core may have referred to its missing trees.
                (Ok(_), true) => {
                    failure::check()?;
                    progress::begin(Phase::Saving);
                    (archive(None, Verify::Trees)?.0, true)
                }
                (result, _) => result?,
            }
        }
    };

    let summary = file.summary.clone().unwrap_or_default();
    let mut sizes = source.sizes();
    if let Some(stream) = request.stream {
        let bytes = summary.total_bytes_processed;
        if bytes == 0 {
            return Err(ErrorKind::Invalid.error(
                "the dump is empty, so nothing was saved; let its command write to standard output, and not to a file",
            ));
        }
        file.tree = with_size(session, file.tree, bytes)?;
        sizes.insert(stream.path, Size { files: 1, bytes });
    }
    let mut held = BTreeSet::new();
    for (path, &size) in &sizes {
        let mut old = keep::before_loss(&series.snapshots, &series.held, path, size);
        let folder = request.folders.iter().find(|folder| folder.path == *path);
        if let Some(database) = folder.and_then(|folder| Identity::find(&folder.source)) {
            old.retain(|old| !keep::has_lost_only_wal(old, path, size, database));
            request.metadata.insert(
                Identity::key(path),
                serde_json::to_string(&database).expect("valid JSON"),
            );
        }
        held.extend(old.iter().map(|old| (path.clone(), old.id.clone())));
    }
    let record = serde_json::to_string(&Record { sizes, held }).expect("valid JSON");
    request.metadata.insert(RECORD_KEY.to_owned(), record);
    file.description = serde_json::to_string(&request.metadata).ok();
    // A file doesn't contain its own ID.
    file.id = Id::default().into();
    let content = session.cipher.seal_file(&file);
    file.id = session.backend.save(FileType::Snapshot, content)?.into();
    let warning = || lost("this snapshot is complete, but older ones may not be");
    Ok(Saved {
        snapshot: describe(&file),
        files_read: summary.files_new + summary.files_changed,
        warnings: is_damaged.then(warning).into_iter().collect(),
    })
}

/// Saves the trees of a stream again with the file's size, which rustic_core needs in advance.
fn with_size(session: &Session, root: TreeId, bytes: u64) -> Result<TreeId> {
    let index = Index::load(session, Verify::Doubles)?;
    // Each tree has one node.
    let (mut trees, mut next) = (Vec::new(), Some(root));
    while let Some(id) = next {
        let tree = index.tree(&id)?;
        next = tree.nodes[0].subtree;
        trees.push(tree);
    }
    let mut sealed = Vec::new();
    for mut tree in trees.into_iter().rev() {
        match next {
            None => tree.nodes[0].meta.size = bytes,
            below => tree.nodes[0].subtree = below,
        }
        let (json, id) = tree.serialize().map_err(damaged)?;
        sealed.push((*id, session.cipher.encrypt(&json).into(), None));
        next = Some(id);
    }
    let file = IndexFile {
        packs: vec![blobs::write_pack(
            session,
            BlobType::Tree,
            sealed.into_iter(),
        )?],
        ..IndexFile::default()
    };
    (session.backend).save(FileType::Index, session.cipher.seal_file(&file))?;
    Ok(next.expect("the root is a tree"))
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
        ..SnapshotFile::default()
    };
    file.tags.add(format!("{CLUSTER_TAG}{}", request.cluster));
    file.tags.add(format!("{GROUP_TAG}{}", request.group));
    for tag in &request.tags {
        file.tags.add(tag.clone());
    }
    Ok(file)
}

/// The folders are sorted by path.
fn checked_paths(request: &Backup) -> Result<Vec<PathBuf>> {
    if request.folders.is_empty() == request.stream.is_none() {
        return Err(ErrorKind::Invalid.error("invalid backup: it needs either folders or a stream"));
    }
    let folders = request.folders.iter().map(|folder| &folder.path);
    let mut paths: Vec<PathBuf> = Vec::new();
    for path in folders.chain(request.stream.iter().map(|stream| &stream.path)) {
        let is_plain = (path.strip_prefix('/'))
            .is_some_and(|rest| rest.split('/').all(|name| !matches!(name, "" | "." | "..")));
        if !is_plain || (paths.last()).is_some_and(|last| Path::new(path).starts_with(last)) {
            return Err(ErrorKind::Invalid.error(format!(
                "invalid backup: the path {path:?} must be absolute and outside the other paths"
            )));
        }
        paths.push(path.into());
    }
    Ok(paths)
}
