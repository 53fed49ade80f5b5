//! Restores one folder of a snapshot.
//!
//! One thread walks the trees and cuts them into batches. Each batch has a thread that fetches its
//! blobs. The calling thread writes the batches in order through a `Target`, which follows no link
//! and never leaves its folder.

use std::collections::HashMap;
use std::collections::hash_map::Entry::{Occupied, Vacant};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::thread::{self, JoinHandle};
use std::{fs, io, mem};

use rustic_core::repofile::Node;
use rustic_core::{Id, IndexedFullStatus, Repository};
use volume_data::tree::{Entry, Inode, Kind, Target, check_depth};

use super::blobs::{self, Blob};
use super::{Session, snapshots};
use crate::child::{failure, progress};
use crate::cipher::Cipher;
use crate::error::{ErrorKind, Result, damaged, files};
use crate::nodes;
use crate::request::{Phase, Restore, Restored};
use crate::store::Store;

const BATCH_BYTES: u64 = 8 << 20;
const BATCH_STEPS: usize = 1000;
const BATCHES_AHEAD: usize = 5;
/// Zeros are skipped in aligned blocks of this size, which leaves holes.
const ZEROS: &[u8] = &[0; 32 << 10];

type Indexed = Repository<IndexedFullStatus>;

enum Step {
    Create(Entry),
    /// Appends a blob to the latest file.
    Append(Id),
}

struct Batch {
    steps: Vec<Step>,
    content: JoinHandle<Result<HashMap<Id, Vec<u8>>>>,
}

pub(super) fn restore(session: Session, request: &Restore) -> Result<Restored> {
    let Restore { path, target, .. } = request;
    let unusable = |problem: &dyn std::fmt::Display| {
        ErrorKind::Files.error(format!("can't restore into {target:?}: {problem}"))
    };
    let mut names = fs::read_dir(target).map_err(|error| unusable(&error))?;
    if names.next().is_some() {
        return Err(unusable(&"the folder is not empty"));
    }
    session.lock_for_reading()?;
    progress::begin(Phase::Restoring);
    let file = snapshots::find(&session, &request.snapshot)?;
    let snapshot = snapshots::describe(&file);
    let repository = Arc::new(session.repository.to_indexed()?);
    let root = find_folder(&repository, file.tree, path)?.ok_or_else(|| {
        ErrorKind::NotFound.error(format!(
            "the snapshot {:.8} has no folder {path}; it has {}",
            snapshot.id,
            snapshot.paths.join(", ")
        ))
    })?;
    if snapshot.paths == [path.clone()] {
        progress::set_total(snapshot.bytes);
    } else {
        let (repository, root) = (repository.clone(), root.clone());
        thread::spawn(move || size_of(&repository, &root, 0).map(progress::set_total));
    }

    let (sender, batches) = mpsc::sync_channel(BATCHES_AHEAD);
    let mut planner = Planner {
        repository,
        store: session.store,
        cipher: session.cipher,
        sender,
        steps: Vec::new(),
        blobs: Vec::new(),
        bytes: 0,
        first_names: HashMap::new(),
    };
    let planning = thread::spawn(move || {
        planner.visit(Vec::new(), &root, 0)?;
        planner.send()
    });
    let mut writer = Writer {
        target: Target::open(target).map_err(files)?,
        current: None,
        files: 0,
        bytes: 0,
    };
    for batch in batches {
        let content = batch.content.join().expect("a panic ends the process")?;
        for step in batch.steps {
            failure::check()?;
            match step {
                Step::Create(entry) => writer.create(entry),
                Step::Append(id) => writer.append(&content[&id]),
            }
            .map_err(files)?;
        }
    }
    planning.join().expect("a panic ends the process")?;
    writer.close().map_err(files)?;
    writer.target.finish().map_err(files)?;
    Ok(Restored {
        snapshot,
        files: writer.files,
        bytes: writer.bytes,
    })
}

fn find_folder(
    repository: &Indexed,
    root: rustic_core::TreeId,
    path: &str,
) -> Result<Option<Node>> {
    let mut folder = nodes::ancestor(OsStr::new(""));
    folder.subtree = Some(root);
    for name in Path::new(path).iter().filter(|&name| name != "/") {
        let mut children = children(repository, &folder)?.into_iter();
        match children.find(|child| child.is_dir() && child.name() == name) {
            Some(child) => folder = child,
            None => return Ok(None),
        }
    }
    Ok(Some(folder))
}

fn children(repository: &Indexed, node: &Node) -> Result<Vec<Node>> {
    match (node.is_dir(), &node.subtree) {
        (true, Some(tree)) => Ok(repository.get_tree(tree)?.nodes),
        (true, None) => Err(damaged(format!("the folder {:?} has no tree", node.name))),
        (false, _) => Ok(Vec::new()),
    }
}

fn size_of(repository: &Indexed, node: &Node, depth: usize) -> Result<u64> {
    check_depth(depth).map_err(damaged)?;
    (children(repository, node)?.iter()).try_fold(node.meta.size, |sum, child| {
        Ok(sum.saturating_add(size_of(repository, child, depth + 1)?))
    })
}

struct Planner {
    repository: Arc<Indexed>,
    store: Arc<dyn Store>,
    cipher: Cipher,
    sender: SyncSender<Batch>,
    steps: Vec<Step>,
    blobs: Vec<Blob>,
    bytes: u64,
    /// By device and inode, for files with several names.
    first_names: HashMap<(u64, u64), Vec<u8>>,
}

impl Planner {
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
            let found = self.repository.get_index_entry(id).map_err(|_| {
                let path = OsStr::from_bytes(&path);
                damaged(format!("a part of the file {path:?} is missing"))
            })?;
            let (offset, length) = (found.location.offset, found.location.length);
            let plain_bytes = found.location.uncompressed_length;
            self.bytes += u64::from(plain_bytes.map_or(length, u32::from));
            self.blobs.push(Blob {
                id: **id,
                pack: *found.pack,
                range: offset.into()..u64::from(offset) + u64::from(length),
                plain_bytes,
            });
            self.push(Step::Append(**id))?;
        }
        for child in children(&self.repository, node)? {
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
        let (store, cipher) = (self.store.clone(), self.cipher.clone());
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
}

impl Writer<'_> {
    fn create(&mut self, entry: Entry) -> io::Result<()> {
        self.close()?;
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
