//! Saves folders or a stream as one snapshot.
//!
//! One thread reads the [`source`], cuts its files into chunks and builds the [`trees`]. Chunks and trees pass through a
//! bounded [`queue`] to the threads of the [`packer`]. rustic_core's archiver isn't used, because it hashes each file on a
//! single thread, and has no setting that bounds its buffers.

mod packer;
mod queue;
mod source;
mod trees;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Instant;

use chunker::Chunker;
use rustic_core::jiff::tz::TimeZone;
use rustic_core::jiff::{Timestamp, Zoned};
use rustic_core::repofile::SnapshotFile;
use rustic_core::{FileType, TreeId};

use self::packer::Packer;
use self::queue::Queue;
use self::source::Source;
use self::trees::{TreeBuilder, Trees};
use super::Session;
use super::index::{Index, Verify};
use super::snapshots::{CLUSTER_TAG, GROUP_TAG, RECORD_KEY, Record, Series, describe};
use crate::child::{failure, progress};
use crate::error::{ErrorKind, Result, damaged, lost};
use crate::keep;
use crate::postgres::Identity;
use crate::request::{Backup, Phase, Saved, Size};

const METADATA_BYTES_MAX: usize = 1 << 20;
/// The queue holds about this many chunks.
const THREADS_MAX: usize = 6;
const POISONED: &str = "a panic ends the process";

/// The stored content of a snapshot.
struct Content {
    trees: Trees,
    sizes: BTreeMap<String, Size>,
    is_repository_damaged: bool,
}

pub(super) fn backup(session: &Session, mut request: Backup) -> Result<Saved> {
    // Trees are written in the order of their names.
    (request.folders).sort_by(|a, b| Path::new(&a.path).cmp(Path::new(&b.path)));
    let paths = checked_paths(&request)?;
    let mut file = snapshot_file(&request)?;
    for path in paths {
        file.paths.add(path.display().to_string());
    }
    let source = Source::open(&request, file.time.timestamp())?;
    session.lock()?;

    let series = Series::read(session, &request.cluster, &request.group)?;
    let parent = match source {
        Source::Folders(_) => series
            .files
            .iter()
            .rfind(|old| old.hostname == request.host),
        Source::Stream { .. } => None,
    };
    let mut content = save_content(
        session,
        &source,
        parent.map(|parent| parent.tree),
        Verify::Doubles,
    )?;
    if content.trees.is_parent_damaged {
        // The new trees may refer to damaged ones that the index still lists.
        content = save_content(session, &source, None, Verify::Trees)?;
        content.is_repository_damaged = true;
    } else {
        file.parent = parent.map(|parent| parent.id);
    }
    let Content {
        trees,
        sizes,
        is_repository_damaged,
    } = content;
    let files_read = trees.summary.files_new + trees.summary.files_changed;
    file.tree = trees.root;
    file.summary = Some(trees.summary);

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
    let content = session.cipher.seal_file(&file);
    file.id = session.backend.save(FileType::Snapshot, content)?.into();
    let warning = || lost("this snapshot is complete, but older ones may not be");
    Ok(Saved {
        snapshot: describe(&file),
        files_read,
        warnings: is_repository_damaged.then(warning).into_iter().collect(),
    })
}

/// Stores the chunks and trees that the repository lacks, and their index.
fn save_content(
    session: &Session,
    source: &Source<'_>,
    parent: Option<TreeId>,
    verify: Verify,
) -> Result<Content> {
    progress::begin(Phase::Saving);
    let started = Instant::now();
    let chunker = Chunker::new(session.repository.config().poly()?)
        .ok_or_else(|| damaged("the file config has an invalid polynomial"))?;
    let index = Index::load(session, verify)?;
    let packer = Packer::new(session, &index)?;
    let queue = Queue::default();
    let threads = thread::available_parallelism().map_or(1, usize::from);

    let mut content = thread::scope(|scope| {
        scope.spawn(|| progress::set_total(source.estimate_bytes()));
        for _ in 0..threads.min(THREADS_MAX) {
            scope.spawn(|| packer.work(&queue));
        }
        let mut builder = TreeBuilder::new(&index, &queue, chunker, parent);
        let content = source.read(&mut builder).map(|sizes| Content {
            trees: builder.finish(),
            sizes,
            is_repository_damaged: !index.survey.damage.is_empty(),
        });
        queue.close();
        content.map_err(failure::record)
    })?;

    let summary = &mut content.trees.summary;
    packer.finish(summary)?;
    summary.backup_end = Zoned::now();
    summary.backup_duration = started.elapsed().as_secs_f64();
    summary.total_duration = summary.backup_duration;
    Ok(content)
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
