//! Rounds that make a folder equal to another one on the same node.
//!
//! Files are cloned, or compared with the copy block by block, so the index has no hashes. An
//! unchanged file of the copy keeps its stat. The copy is not durable: after a reboot its index is
//! void, and the next round compares all content.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufReader, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::unistd::syncfs;

use super::blocks::{BLOCK_BYTES, Blocks};
use super::index::{Reader, Record};
use super::index_file::{Draft, HEADER_BYTES, IndexFile};
use super::merge::{Change, Destination, Merge};
use super::stamps::Stamps;
use crate::entry::Entry;
use crate::error::Context;
use crate::inode::Inode;
use crate::space::{ENTRY_BYTES, Meter};
use crate::target::Target;
use crate::walk::{Mounts, Walk};
use crate::{BUFFER_BYTES, extents, reflink};

/// A live round that writes more waits for the disk, so that the kernel doesn't throttle the
/// writes of the last round.
const UNSYNCED_BYTES_MAX: u64 = 64 << 20;

/// A folder and its copy on the same node. Rounds on one copy must not overlap.
#[derive(Debug, Clone)]
pub struct Mirror {
    pub source: PathBuf,
    /// Created if needed. Nothing else may write to it.
    pub copy: PathBuf,
    /// This file and `<index>.new` lie outside the copy and carry state to the next round.
    pub index: PathBuf,
}

/// State of the source during a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writers {
    /// The source may change. The round prepares a short last one.
    Running,
    /// The source doesn't change, so the copy becomes exact. The round syncs nothing.
    Paused,
}

/// Work of a round.
#[derive(Debug, Clone, Copy, Default)]
pub struct Round {
    /// Entries that were new, had changed, or were compared by content.
    pub entries: u64,
    /// Bytes of content written. Clones don't count.
    pub bytes: u64,
    /// Time spent on comparing files that the next round must compare again.
    pub recurring: Duration,
}

impl Mirror {
    /// Runs one round. Fails with `Interrupted` once `is_cancelled`, and the next round then
    /// continues the work. Fails with `StorageFull` before the disk is full.
    pub fn round(&self, writers: Writers, is_cancelled: &dyn Fn() -> bool) -> io::Result<Round> {
        let (source, dir, index) = (&*self.source, &*self.copy, &*self.index);
        let mut stamps = Stamps::new(source)?;
        if writers == Writers::Paused {
            stamps.issue_none();
        }
        fs::create_dir_all(dir).at(dir, b"")?;
        let store = IndexFile {
            dir,
            path: index,
            boot: Some(stamps.boot()),
        };
        let old = match store.take().at(index, b"")? {
            Some(file) => file,
            None => store.rebuild()?,
        };
        // Opened first: a sync reports the errors since then.
        let root = File::open(dir).at(dir, b"")?;
        let copy = LocalCopy {
            source,
            target: Target::open(dir)?,
            old: Reader::new(BufReader::with_capacity(BUFFER_BYTES, old)).at(index, b"")?,
            new: store.draft().at(index, b"")?,
            meter: Meter::new(dir),
            buffers: [vec![0; BLOCK_BYTES], vec![0; BLOCK_BYTES]],
            is_cancelled,
            is_partial: false,
            round: Round::default(),
        };
        let mut merge = Merge::new(source, stamps, copy);
        let mut walk = Walk::new(source, Mounts::Refuse);
        loop {
            merge.visit(&mut walk)?;
            if merge.copy.must_stop() {
                merge.copy.keep_rest().at(index, b"")?;
                break;
            }
            if !walk.advance() {
                merge.finish()?;
                break;
            }
        }
        let copy = merge.copy;
        copy.target.finish_without_sync()?;
        if writers == Writers::Running && !copy.is_partial && copy.round.bytes > UNSYNCED_BYTES_MAX
        {
            syncfs(root).at(dir, b"")?;
        }
        store.commit(copy.new).at(index, b"")?;
        match copy.is_partial {
            true => Err(io::ErrorKind::Interrupted.into()),
            false => Ok(copy.round),
        }
    }
}

/// Returns a version for regular files of a [`Mirror`] whose last round had [`Writers::Paused`], by
/// relative path. A file has the same content in all copies that list the same version. Files
/// that have changed recently are not listed.
pub fn file_versions(index: &Path) -> io::Result<HashMap<PathBuf, u64>> {
    let read = || -> io::Result<_> {
        let mut file = File::open(index)?;
        file.seek(SeekFrom::Start(HEADER_BYTES))?;
        let mut records = Reader::new(BufReader::with_capacity(BUFFER_BYTES, file))?;
        let mut versions = HashMap::new();
        while let Some(record) = records.record {
            if let Some(stamp) = record.stamp.filter(|_| record.patchable) {
                let version = u64::from_le_bytes(stamp.as_chunks().0[0]);
                versions.insert(OsStr::from_bytes(&records.path).into(), version);
            }
            records.advance()?;
        }
        Ok(versions)
    };
    read().at(index, b"")
}

struct LocalCopy<'a> {
    source: &'a Path,
    target: Target<'a>,
    old: Reader<BufReader<File>>,
    new: Draft,
    meter: Meter,
    buffers: [Vec<u8>; 2],
    is_cancelled: &'a dyn Fn() -> bool,
    is_partial: bool,
    round: Round,
}

impl Destination for LocalCopy<'_> {
    type Index = BufReader<File>;

    fn index(&mut self) -> &mut Reader<Self::Index> {
        &mut self.old
    }

    fn keep(&mut self) -> io::Result<()> {
        let record = self.old.record.unwrap_or_default();
        self.new.record(&self.old.path, record)
    }

    fn remove(&mut self) -> io::Result<()> {
        self.target.remove(&self.old.path)
    }

    fn put(&mut self, change: Change) -> io::Result<()> {
        let Change { inode, entry, .. } = &change;
        let start = Instant::now();
        self.meter.take(ENTRY_BYTES)?;
        let file = match change.patch {
            true => Some(self.target.edit(&entry.path)?),
            false => self.target.create(entry)?,
        };
        let patchable = file.is_some();
        if let Some(file) = file {
            self.fill(inode, file, entry, change.patch)?;
        }
        let stamp = change.stamp.filter(|_| !self.is_partial);
        self.round.entries += 1;
        if stamp.is_none() && change.patch {
            self.round.recurring += start.elapsed();
        }
        self.new.record(&entry.path, Record { stamp, patchable })
    }
}

impl LocalCopy<'_> {
    fn must_stop(&mut self) -> bool {
        self.is_partial |= (self.is_cancelled)();
        self.is_partial
    }

    /// Carries the records that a cancelled round has not reached over to the new index.
    fn keep_rest(&mut self) -> io::Result<()> {
        while let Some(mut record) = self.old.record {
            // The round may have replaced the inode of a hard link.
            record.stamp = record.stamp.filter(|_| record.patchable);
            self.new.record(&self.old.path, record)?;
            self.old.advance()?;
        }
        Ok(())
    }

    fn fill(
        &mut self,
        source: &Inode,
        mut file: Inode,
        entry: &Entry,
        existed: bool,
    ) -> io::Result<()> {
        let root = self.target.root;
        if reflink::probe(source, &file.file) {
            // A new inode is faster than replacing the extents of the old one.
            if existed && let Some(new) = self.target.create(entry)? {
                file = new;
            }
            if !reflink::clone(&source.file, &file.file) {
                self.write_differences(source, &file.file, &entry.path)?;
            }
            return self.target.close(file, entry);
        }
        let has_written = self.write_differences(source, &file.file, &entry.path)?;
        if existed && !has_written {
            let old = file.describe(&entry.path).at(root, &entry.path)?;
            if old.kind == entry.kind && old.attributes == entry.attributes {
                return Ok(());
            }
        }
        self.target.close(file, entry)
    }

    /// Returns true if `file` has changed.
    fn write_differences(&mut self, source: &Inode, file: &File, path: &[u8]) -> io::Result<bool> {
        let root = self.target.root;
        let old_size = file.metadata().at(root, path)?.len();
        let clear = |start: u64, end: u64| -> io::Result<bool> {
            let range = start..end.min(old_size);
            let has_data = extents::first(file, range.clone())?.is_some();
            if has_data {
                extents::clear(file, range)?;
            }
            Ok(has_data)
        };
        let (mut blocks, mut position, mut has_written) = (Blocks::new(source), 0, false);
        while !self.must_stop() {
            let [new, old] = &mut self.buffers;
            let Some((offset, data)) = blocks.read(new).at(self.source, path)? else {
                let size = source.stat.st_size as u64;
                return Ok(clear(position, size).at(root, path)? || has_written);
            };
            has_written |= clear(position, offset).at(root, path)?;
            position = offset + data.len() as u64;
            if position <= old_size {
                let old = &mut old[..data.len()];
                file.read_exact_at(old, offset).at(root, path)?;
                if old == data {
                    continue;
                }
            }
            self.meter.take(data.len() as u64)?;
            file.write_all_at(data, offset).at(root, path)?;
            self.round.bytes += data.len() as u64;
            has_written = true;
        }
        Ok(has_written)
    }
}
