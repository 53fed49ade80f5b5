//! Feeds local folders or a stream to rustic_core under their paths in the snapshot.
//!
//! Each error is recorded as the failure of the process, because rustic_core would skip the file.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, Mutex};
use std::thread;

use jiff::Timestamp;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use rustic_core::repofile::Node;
use rustic_core::{ReadSource, ReadSourceEntry, ReadSourceOpen, RusticResult};
use volume_data::tree::{Mounts, Walk};

use crate::child::failure;
use crate::error::{Error, ErrorKind, Result};
use crate::nodes;
use crate::request::{Backup, Folder, Size, Stream};

/// Each waiting entry holds a descriptor.
const ENTRIES_AHEAD: usize = 64;
/// rustic_core reads in pieces of 4 KiB.
const BUFFER_BYTES: u64 = 256 << 10;
/// Lets the producer of a stream continue while a chunk is hashed. The usual limit of Linux.
const PIPE_BYTES: i32 = 1 << 20;
const POISONED: &str = "a panic ends the process";

type Item = RusticResult<ReadSourceEntry<Content>>;

pub struct Source {
    /// Sorted by path.
    folders: Vec<Folder>,
    stream: Mutex<Option<ReadSourceEntry<Content>>>,
    sizes: Arc<Mutex<BTreeMap<String, Size>>>,
}

impl Source {
    pub fn open(request: &Backup, time: Timestamp) -> Result<Self> {
        let stream = request.stream.as_ref().map(|stream| {
            open_stream(stream, time).map_err(|error| unreadable(&at(&stream.source, error)))
        });
        Ok(Self {
            folders: request.folders.clone(),
            stream: Mutex::new(stream.transpose()?),
            sizes: Arc::default(),
        })
    }

    /// Returns the sizes of the folders that have been read.
    pub fn sizes(&self) -> BTreeMap<String, Size> {
        self.sizes.lock().expect(POISONED).clone()
    }
}

fn open_stream(stream: &Stream, time: Timestamp) -> io::Result<ReadSourceEntry<Content>> {
    // Without the flag, the call would wait for a writer.
    let file = (File::options().read(true).custom_flags(libc::O_NONBLOCK)).open(&stream.source)?;
    fcntl(&file, FcntlArg::F_SETFL(OFlag::empty()))?;
    let _ = fcntl(&file, FcntlArg::F_SETPIPE_SZ(PIPE_BYTES));
    let path = PathBuf::from(&stream.path);
    let node = nodes::stream(path.file_name().expect("the paths are checked"), time);
    let open = Some(Content {
        file,
        path: path.clone(),
        remaining: node.meta.size,
        complete: Some(stream.complete.clone()),
    });
    Ok(ReadSourceEntry { path, node, open })
}

impl ReadSource for Source {
    type Open = Content;
    type Iter = mpsc::IntoIter<Item>;

    /// Only for the progress. The other walk reports errors.
    fn size(&self) -> RusticResult<Option<u64>> {
        let mut bytes = 0;
        for folder in &self.folders {
            let mut walk = Walk::new(&folder.source, Mounts::Refuse);
            let _ = walk.open();
            while walk.advance() {
                match walk.peek() {
                    Some(stat) if stat.st_mode & libc::S_IFMT == libc::S_IFREG => {
                        bytes += stat.st_size as u64;
                    }
                    Some(_) => {}
                    None => drop(walk.open()),
                }
            }
        }
        Ok(Some(bytes))
    }

    fn entries(&self) -> Self::Iter {
        let (sender, receiver) = mpsc::sync_channel(ENTRIES_AHEAD);
        let (folders, sizes) = (self.folders.clone(), self.sizes.clone());
        let stream = self.stream.lock().expect(POISONED).take();
        thread::spawn(move || {
            let mut ancestors = BTreeSet::new();
            if let Some(entry) = stream {
                send_ancestors(&entry.path, &mut ancestors, &sender);
                let _ = sender.send(Ok(entry));
            }
            for folder in &folders {
                send_ancestors(Path::new(&folder.path), &mut ancestors, &sender);
                match send_folder(folder, &sender) {
                    Ok(size) => sizes
                        .lock()
                        .expect(POISONED)
                        .insert(folder.path.clone(), size),
                    Err(error) => return drop(failure::record(unreadable(&error))),
                };
            }
        });
        receiver.into_iter()
    }
}

fn send_ancestors(path: &Path, sent: &mut BTreeSet<PathBuf>, sender: &SyncSender<Item>) {
    if let Some(parent) = path.parent()
        && let Some(name) = parent.file_name()
        && sent.insert(parent.to_owned())
    {
        send_ancestors(parent, sent, sender);
        let _ = sender.send(Ok(ReadSourceEntry {
            path: parent.to_owned(),
            node: nodes::ancestor(name),
            open: None,
        }));
    }
}

fn send_folder(folder: &Folder, sender: &SyncSender<Item>) -> io::Result<Size> {
    let mut size = Size::default();
    let versions = folder.index.as_deref().map(volume_data::file_versions);
    let versions = versions.transpose()?.unwrap_or_default();
    let mut walk = Walk::new(&folder.source, Mounts::Refuse);
    loop {
        let [source, path] = [&*folder.source, Path::new(&folder.path)].map(|root| {
            match OsStr::from_bytes(&walk.path) {
                relative if relative.is_empty() => root.to_owned(),
                relative => root.join(relative),
            }
        });
        if let Some(inode) = walk.open()? {
            let name = path.file_name().expect("the paths are checked");
            let mut node = (inode.describe(&walk.path))
                .and_then(|entry| nodes::from_entry(name, entry, &inode.stat))
                .map_err(|error| at(&source, error))?;
            if walk.path.is_empty() && !node.is_dir() {
                return Err(at(&source, "is not a folder"));
            }
            let version = versions.get(Path::new(OsStr::from_bytes(&walk.path)));
            stabilize(&mut node, version.copied());
            size.files += u64::from(!node.is_dir());
            size.bytes += node.meta.size;
            let open = node.is_file().then_some(Content {
                file: inode.file,
                path: source,
                remaining: node.meta.size,
                complete: None,
            });
            if sender
                .send(Ok(ReadSourceEntry { path, node, open }))
                .is_err()
            {
                return Ok(size);
            }
        } else if (walk.peek()).is_none_or(|stat| stat.st_mode & libc::S_IFMT != libc::S_IFSOCK) {
            return Err(at(&source, "doesn't exist"));
        }
        if !walk.advance() {
            return Ok(size);
        }
    }
}

/// Replaces the inode and the ctime, which differ in each copy of a folder, wherever they aren't
/// needed to notice a change or a hard link.
fn stabilize(node: &mut Node, version: Option<u64>) {
    let inode = match node.is_file() {
        // rustic_core doesn't compare the inode 0.
        true => version.filter(|&version| version != 0),
        false => Some(0),
    };
    if let Some(inode) = inode.filter(|_| node.meta.links == 1) {
        (node.meta.inode, node.meta.ctime) = (inode, node.meta.mtime);
    }
}

fn at(path: &Path, problem: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{path:?}: {problem}"))
}

fn unreadable(error: &io::Error) -> Error {
    ErrorKind::Files.error(format!("can't back up {error}"))
}

pub struct Content {
    file: File,
    path: PathBuf,
    remaining: u64,
    /// [`Stream::complete`], if the file is a stream.
    complete: Option<PathBuf>,
}

pub struct Reader(Content);

/// Fills each buffer, except at the end. After a short read, rustic_core's chunker never asks for more than that again, and
/// would soon read single bytes.
pub struct FullReads<R>(R);

impl<R: Read> Read for FullReads<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            match self.0.read(&mut buffer[filled..]) {
                Ok(0) => break,
                Ok(bytes) => filled += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

impl ReadSourceOpen for Content {
    type Reader = FullReads<BufReader<Reader>>;

    fn open(self) -> RusticResult<Self::Reader> {
        let capacity = self.remaining.clamp(1, BUFFER_BYTES) as usize;
        Ok(FullReads(BufReader::with_capacity(capacity, Reader(self))))
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let content = &mut self.0;
        let error = match content.file.read(buffer) {
            Ok(0) if content.remaining == 0 || buffer.is_empty() => return Ok(0),
            Ok(0) if let Some(complete) = &content.complete => match complete.exists() {
                true => return Ok(0),
                false => at(&content.path, "the program that writes it has failed"),
            },
            Ok(bytes) if (1..=content.remaining).contains(&(bytes as u64)) => {
                content.remaining -= bytes as u64;
                return Ok(bytes);
            }
            Ok(_) => at(&content.path, "its size changed while it was read"),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Err(error),
            Err(error) => at(&content.path, error),
        };
        failure::record(unreadable(&error));
        Err(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_read_is_short() {
        let mut reader = FullReads(b"abc".chain(&b"defg"[..]));
        let mut buffer = [0; 5];
        assert_eq!((reader.read(&mut buffer).unwrap(), &buffer), (5, b"abcde"));
        assert_eq!(reader.read(&mut buffer).unwrap(), 2);
    }
}
