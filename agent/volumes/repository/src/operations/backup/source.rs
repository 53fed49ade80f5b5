//! Reads the local folders or the stream of a backup. A file that can't be read fails the backup.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::Node;
use volume_data::tree::{Mounts, Walk};

use super::trees::TreeBuilder;
use crate::error::{Error, ErrorKind, Result};
use crate::nodes;
use crate::request::{Backup, Folder, Size, Stream};

/// Lets the producer of a stream continue while a chunk is cut. The usual limit of Linux.
const PIPE_BYTES: i32 = 1 << 20;

pub enum Source<'a> {
    /// Sorted by path.
    Folders(&'a [Folder]),
    Stream {
        stream: &'a Stream,
        pipe: File,
        time: Timestamp,
    },
}

impl<'a> Source<'a> {
    pub fn open(request: &'a Backup, time: Timestamp) -> Result<Self> {
        let Some(stream) = &request.stream else {
            return Ok(Self::Folders(&request.folders));
        };
        let pipe =
            open_pipe(&stream.source).map_err(|error| unreadable(&at(&stream.source, error)))?;
        Ok(Self::Stream { stream, pipe, time })
    }

    /// Returns the total size for the progress, or 0 for a stream. Ignores errors, which [`Self::read`] reports.
    pub fn estimate_bytes(&self) -> u64 {
        match self {
            Self::Folders(folders) => folders.iter().map(folder_bytes).sum(),
            Self::Stream { .. } => 0,
        }
    }

    /// Passes all entries to `trees`, and returns the sizes by path in the snapshot.
    pub fn read(&self, trees: &mut TreeBuilder<'_>) -> Result<BTreeMap<String, Size>> {
        let mut sizes = BTreeMap::new();
        match self {
            Self::Folders(folders) => {
                for folder in *folders {
                    let size = read_folder(folder, trees).map_err(|error| unreadable(&error))?;
                    sizes.insert(folder.path.clone(), size);
                }
            }
            Self::Stream { stream, pipe, time } => {
                sizes.insert(
                    stream.path.clone(),
                    read_stream(stream, pipe, *time, trees)?,
                );
            }
        }
        Ok(sizes)
    }
}

fn open_pipe(path: &Path) -> io::Result<File> {
    // Without the flag, the call would wait for a writer.
    let pipe = File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(path)?;
    fcntl(&pipe, FcntlArg::F_SETFL(OFlag::empty()))?;
    let _ = fcntl(&pipe, FcntlArg::F_SETPIPE_SZ(PIPE_BYTES));
    Ok(pipe)
}

fn read_stream(
    stream: &Stream,
    mut pipe: &File,
    time: Timestamp,
    trees: &mut TreeBuilder<'_>,
) -> Result<Size> {
    let path = Path::new(&stream.path);
    let node = nodes::stream(path.file_name().expect("the paths are checked"), time);
    let bytes = trees
        .add_file(path, node, &mut pipe)
        .map_err(|error| unreadable(&at(path, error)))?;
    if !stream.complete.exists() {
        return Err(unreadable(&at(
            path,
            "the program that writes it has failed",
        )));
    }
    if bytes == 0 {
        return Err(ErrorKind::Invalid.error(
            "the dump is empty, so nothing was saved; let its command write to standard output, and not to a file",
        ));
    }
    Ok(Size { files: 1, bytes })
}

fn folder_bytes(folder: &Folder) -> u64 {
    let mut bytes = 0;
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
    bytes
}

fn read_folder(folder: &Folder, trees: &mut TreeBuilder<'_>) -> io::Result<Size> {
    let mut size = Size::default();
    let versions = folder.index.as_deref().map(volume_data::file_versions);
    let versions = versions.transpose()?.unwrap_or_default();
    let mut walk = Walk::new(&folder.source, Mounts::Refuse);
    loop {
        let source = join(&folder.source, &walk.path);
        let path = join(Path::new(&folder.path), &walk.path);
        if let Some(inode) = walk.open()? {
            let name = path.file_name().expect("the paths are checked");
            let mut node = (inode.describe(&walk.path))
                .and_then(|entry| nodes::from_entry(name, entry, &inode.stat))
                .map_err(|error| at(&source, error))?;
            let version = versions.get(Path::new(OsStr::from_bytes(&walk.path)));
            stabilize(&mut node, version.copied());
            if node.is_dir() {
                trees.add_folder(&path, node);
            } else if walk.path.is_empty() {
                return Err(at(&source, "is not a folder"));
            } else {
                size.files += 1;
                size.bytes += node.meta.size;
                read_file(&path, node, &inode.file, trees).map_err(|error| at(&source, error))?;
            }
        } else if (walk.peek()).is_none_or(|stat| stat.st_mode & libc::S_IFMT != libc::S_IFSOCK) {
            return Err(at(&source, "doesn't exist"));
        }
        if !walk.advance() {
            return Ok(size);
        }
    }
}

fn read_file(path: &Path, node: Node, file: &File, trees: &mut TreeBuilder<'_>) -> io::Result<()> {
    let expected = node.meta.size;
    // One more byte shows that the file has grown.
    if trees.add_file(path, node, &mut file.take(expected + 1))? != expected {
        return Err(io::Error::other("its size changed while it was read"));
    }
    Ok(())
}

fn join(root: &Path, relative: &[u8]) -> PathBuf {
    if relative.is_empty() {
        return root.to_owned();
    }
    root.join(OsStr::from_bytes(relative))
}

/// Replaces the inode and the ctime, which differ in each copy of a folder, wherever they aren't
/// needed to notice a change or a hard link.
fn stabilize(node: &mut Node, version: Option<u64>) {
    let inode = if node.is_file() {
        // Earlier releases don't compare the inode 0.
        version.filter(|&version| version != 0)
    } else {
        Some(0)
    };
    if let Some(inode) = inode
        && node.meta.links == 1
    {
        node.meta.inode = inode;
        node.meta.ctime = node.meta.mtime;
    }
}

fn at(path: &Path, problem: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{path:?}: {problem}"))
}

fn unreadable(error: &io::Error) -> Error {
    ErrorKind::Files.error(format!("can't back up {error}"))
}
