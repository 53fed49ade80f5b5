//! Restores one folder or one file of a snapshot.
//!
//! One thread walks the trees and cuts them into batches. Each batch has a thread that fetches its
//! blobs. The calling thread writes the batches in order through a `Target`, which follows no link
//! and never leaves its folder.

use std::collections::hash_map::Entry::{Occupied, Vacant};
use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write};
use std::mem;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::mpsc::{self, SyncSender};
use std::thread::{self, JoinHandle};

use rustic_core::Id;
use rustic_core::repofile::Node;
use volume_data::spare_bytes;
use volume_data::tree::{Entry, Inode, Kind, Target, check_depth};

use super::blobs::{self, Blob};
use super::index::{Index, Verify};
use super::{Session, snapshots};
use crate::child::{failure, progress};
use crate::cipher::id_of;
use crate::error::{Error, ErrorKind, Result, damaged, files, lost};
use crate::nodes;
use crate::request::{Phase, ReadFile, Restore, Restored, Snapshot};

const BATCH_BYTES: u64 = 4 << 20;
const BATCH_STEPS: usize = 1000;
const BATCHES_AHEAD: usize = 4;
/// Zeros are skipped in aligned blocks of this size, which leaves holes.
const ZEROS: &[u8] = &[0; 32 << 10];
/// restic's chunker cuts a run of zeros into chunks of this size.
const ZERO_CHUNK_BYTES: u64 = chunker::CHUNK_BYTES_MIN as u64;
static ZERO_CHUNK: LazyLock<Id> = LazyLock::new(|| id_of(&vec![0; ZERO_CHUNK_BYTES as usize]));
/// Amount of writes between two checks of the free space.
const CHECK_BYTES: u64 = 1 << 20;
/// Space that an entry is assumed to need apart from its content.
const ENTRY_BYTES: u64 = 4096;

enum Step<Content = Id> {
    Create(Entry),
    /// Appends a blob to the latest file.
    Append(Content),
}

struct Batch {
    steps: Vec<Step>,
    content: JoinHandle<Result<HashMap<Id, Vec<u8>>>>,
}

pub(super) fn restore(session: &Session, request: &Restore) -> Result<Restored> {
    let Restore { path, target, .. } = request;
    let unusable = |problem: &dyn std::fmt::Display| {
        ErrorKind::Files.error(format!("can't restore into {target:?}: {problem}"))
    };
    let mut names = fs::read_dir(target).map_err(|error| unusable(&error))?;
    if names.next().is_some() {
        return Err(unusable(&"the folder is not empty"));
    }
    let (snapshot, index, root) = find(session, &request.snapshot, path, "folder", Node::is_dir)?;
    let spare = spare_bytes(target).map_err(files)?;
    let no_space = |needed: u64, spare: u64| {
        let [needed, spare] = [needed, spare].map(|bytes| bytes as f64 / f64::from(1 << 20));
        ErrorKind::NoSpace.error(format!(
            "{path} needs {needed:.1} MiB, but the disk of {target:?} has only {spare:.1} MiB to spare: free space there, or restore on another node with --node"
        ))
    };
    let (total, needed) = match snapshot.sizes.get(path) {
        Some(size) if size.bytes <= spare => (size.bytes, size.bytes),
        _ => measure(&index, &root, 0, &mut HashSet::new())?,
    };
    if needed > spare {
        return Err(no_space(needed, spare));
    }
    progress::set_total(total);

    let mut writer = Writer {
        target: Target::open(target).map_err(files)?,
        current: None,
        files: 0,
        bytes: 0,
        unchecked_bytes: 0,
    };
    let failed = |error: io::Error, written: u64| match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            no_space(needed.max(written), written)
        }
        _ => files(error),
    };
    read(session, &index, &root, |step| {
        match step {
            Step::Create(entry) => writer.create(entry),
            Step::Append(data) => writer.append(data),
        }
        .and_then(|()| writer.keep_reserve())
        .map_err(|error| failed(error, writer.bytes))
    })?;
    (writer.close().and_then(|()| writer.target.finish()))
        .map_err(|error| failed(error, writer.bytes))?;
    Ok(Restored {
        snapshot,
        files: writer.files,
        bytes: writer.bytes,
    })
}

pub(super) fn read_file(session: &Session, request: &ReadFile) -> Result<Restored> {
    let ReadFile { path, target, .. } = request;
    let failed = |error: io::Error| -> Error {
        ErrorKind::Files.error(format!("can't write {path} to {target:?}: {error}"))
    };
    let mut output = File::options().write(true).open(target).map_err(failed)?;
    stream_file(session, &request.snapshot, path, |data| {
        output.write_all(data).map_err(failed)
    })
}

/// Passes the verified content of a file to `write`.
pub(super) fn stream_file(
    session: &Session,
    snapshot: &str,
    path: &str,
    mut write: impl FnMut(&[u8]) -> Result<()>,
) -> Result<Restored> {
    let (snapshot, index, file) = find(session, snapshot, path, "file", Node::is_file)?;
    progress::set_total(file.meta.size);
    let mut bytes = 0;
    read(session, &index, &file, |step| {
        if let Step::Append(data) = step {
            bytes += data.len() as u64;
            progress::advance(data.len() as u64);
            write(data)?;
        }
        Ok(())
    })?;
    Ok(Restored {
        snapshot,
        files: 1,
        bytes,
    })
}

/// Locks the repository, and returns the node at `path` if it is of the wanted kind.
fn find<'a>(
    session: &'a Session,
    prefix: &str,
    path: &str,
    kind: &str,
    is_kind: fn(&Node) -> bool,
) -> Result<(Snapshot, Index<'a>, Node)> {
    session.lock_for_reading()?;
    progress::begin(Phase::Restoring);
    let file = snapshots::find(session, prefix)?;
    let snapshot = snapshots::describe(&file);
    let index = Index::load(session, Verify::Doubles)?;
    let missing = || {
        ErrorKind::NotFound.error(format!(
            "the snapshot {:.8} has no {kind} {path}; it has {}",
            snapshot.id,
            snapshot.paths.join(", ")
        ))
    };
    let mut node = nodes::ancestor(OsStr::new(""));
    node.subtree = Some(file.tree);
    for name in Path::new(path).iter().filter(|&name| name != "/") {
        let mut children = index.children(&node)?.into_iter();
        node = (children.find(|child| child.name() == name)).ok_or_else(missing)?;
    }
    match is_kind(&node) {
        true => Ok((snapshot, index, node)),
        false => Err(missing()),
    }
}

/// Returns the size of all files, and the same without holes and further hard links.
fn measure(
    index: &Index,
    node: &Node,
    depth: usize,
    links: &mut HashSet<(u64, u64)>,
) -> Result<(u64, u64)> {
    check_depth(depth).map_err(damaged)?;
    let meta = &node.meta;
    let holes = node
        .content
        .iter()
        .flatten()
        .filter(|id| ***id == *ZERO_CHUNK);
    let mut needed = (meta.size).saturating_sub(holes.count() as u64 * ZERO_CHUNK_BYTES);
    if meta.links > 1 && meta.inode != 0 && !links.insert((meta.device_id, meta.inode)) {
        needed = 0;
    }
    let mut total = meta.size;
    for child in index.children(node)? {
        let below = measure(index, &child, depth + 1, links)?;
        (total, needed) = (
            total.saturating_add(below.0),
            needed.saturating_add(below.1),
        );
    }
    Ok((total, needed))
}

/// Passes `root` and all that is below it to `write`, in order.
fn read(
    session: &Session,
    index: &Index,
    root: &Node,
    mut write: impl FnMut(Step<&[u8]>) -> Result<()>,
) -> Result<()> {
    let (sender, batches) = mpsc::sync_channel(BATCHES_AHEAD);
    let mut planner = Planner {
        session,
        index,
        sender,
        steps: Vec::new(),
        blobs: Vec::new(),
        bytes: 0,
        first_names: HashMap::new(),
    };
    thread::scope(|scope| {
        let planning = scope.spawn(move || {
            planner.visit(Vec::new(), root, 0)?;
            planner.send()
        });
        for batch in batches {
            let content = batch.content.join().expect("a panic ends the process")?;
            for step in batch.steps {
                failure::check()?;
                write(match step {
                    Step::Create(entry) => Step::Create(entry),
                    Step::Append(id) => Step::Append(&content[&id]),
                })?;
            }
        }
        planning.join().expect("a panic ends the process")
    })
}

struct Planner<'a> {
    session: &'a Session,
    index: &'a Index<'a>,
    sender: SyncSender<Batch>,
    steps: Vec<Step>,
    blobs: Vec<Blob>,
    bytes: u64,
    /// By device and inode, for files with several names.
    first_names: HashMap<(u64, u64), Vec<u8>>,
}

impl Planner<'_> {
    fn visit(&mut self, path: Vec<u8>, node: &Node, depth: usize) -> Result<()> {
        check_depth(depth).map_err(damaged)?;
        let Some(mut entry) = nodes::to_entry(path.clone(), node) else {
            return Ok(());
        };
        let meta = &node.meta;
        if !node.is_dir() && meta.links > 1 && meta.inode != 0 {
            match self.first_names.entry((meta.device_id, meta.inode)) {
                Occupied(first) => entry.kind = Kind::HardLink(first.get().clone()),
                Vacant(place) => drop(place.insert(path.clone())),
            }
        }
        let has_content = matches!(entry.kind, Kind::File { .. });
        self.push(Step::Create(entry))?;
        for id in node.content.iter().flatten().filter(|_| has_content) {
            let blob = self.index.blob(id).ok_or_else(|| {
                let name = node.name();
                let path = if path.is_empty() {
                    &*name
                } else {
                    OsStr::from_bytes(&path)
                };
                lost(format!("a part of the file {path:?} is missing"))
            })?;
            self.bytes += blob.bytes();
            self.blobs.push(blob);
            self.push(Step::Append(**id))?;
        }
        for child in self.index.children(node)? {
            let name = child.name();
            if matches!(name.as_bytes(), b"" | b"." | b"..") || name.as_bytes().contains(&b'/') {
                return Err(damaged(format!("a file has the invalid name {name:?}")));
            }
            let separator: &[u8] = if path.is_empty() { b"" } else { b"/" };
            let path = [&path, separator, name.as_bytes()].concat();
            self.visit(path, &child, depth + 1)?;
        }
        Ok(())
    }

    fn push(&mut self, step: Step) -> Result<()> {
        self.steps.push(step);
        if self.steps.len() >= BATCH_STEPS || self.bytes >= BATCH_BYTES {
            self.send()?;
        }
        Ok(())
    }

    fn send(&mut self) -> Result<()> {
        let (store, cipher) = (self.session.store.clone(), self.session.cipher.clone());
        let blobs = mem::take(&mut self.blobs);
        self.bytes = 0;
        let batch = Batch {
            steps: mem::take(&mut self.steps),
            content: thread::spawn(move || blobs::fetch(&*store, &cipher, blobs)),
        };
        (self.sender.send(batch)).map_err(|_| ErrorKind::Files.error("the restore has failed"))
    }
}

struct Writer<'a> {
    target: Target<'a>,
    /// The open file, and the length of its content so far.
    current: Option<(Inode, Entry, u64)>,
    files: u64,
    bytes: u64,
    unchecked_bytes: u64,
}

impl Writer<'_> {
    /// Fails with `StorageFull` once only the reserve for other programs is left.
    fn keep_reserve(&mut self) -> io::Result<()> {
        if self.unchecked_bytes >= CHECK_BYTES {
            self.unchecked_bytes = 0;
            if spare_bytes(self.target.root)? == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
        }
        Ok(())
    }

    fn create(&mut self, entry: Entry) -> io::Result<()> {
        self.close()?;
        self.unchecked_bytes += ENTRY_BYTES;
        self.files += u64::from(entry.kind != Kind::Folder);
        self.current = self.target.create(&entry)?.map(|inode| (inode, entry, 0));
        Ok(())
    }

    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        let (inode, entry, length) = self.current.as_mut().expect("content follows its file");
        let (mut unwritten, mut start) = (0, 0);
        while start < data.len() {
            let into_block = (*length as usize + start) % ZEROS.len();
            let end = (start + ZEROS.len() - into_block).min(data.len());
            if data[start..end] == ZEROS[..end - start] {
                let before = &data[unwritten..start];
                (self.target).write(inode, entry, *length + unwritten as u64, before)?;
                unwritten = end;
            }
            start = end;
        }
        (self.target).write(inode, entry, *length + unwritten as u64, &data[unwritten..])?;
        *length += data.len() as u64;
        self.bytes += data.len() as u64;
        self.unchecked_bytes += data.len() as u64;
        progress::advance(data.len() as u64);
        Ok(())
    }

    fn close(&mut self) -> io::Result<()> {
        let Some((inode, mut entry, size)) = self.current.take() else {
            return Ok(());
        };
        // The recorded size is wrong if the file changed while another program saved it.
        entry.kind = Kind::File { size };
        self.target.close(inode, &entry)
    }
}
