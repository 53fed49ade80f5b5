//! Merges a walk of the source with the index of a copy, and passes the differences to the copy.

use std::io::{self, Read};
use std::path::Path;

use nix::sys::stat::FileStat;

use super::blocks::{Hash, hash};
use super::index::Reader;
use super::stamps::Stamps;
use crate::entry::{Entry, Kind, precedes};
use crate::error::Context;
use crate::inode::Inode;
use crate::walk::{HardLinks, Walk};

/// A copy on this node or another one. [`Merge`] moves the index on after each call.
pub trait Destination {
    type Index: Read;

    fn index(&mut self) -> &mut Reader<Self::Index>;
    /// The current record is unchanged.
    fn keep(&mut self) -> io::Result<()>;
    /// The current record is gone, with everything below it.
    fn remove(&mut self) -> io::Result<()>;
    fn put(&mut self, change: Change) -> io::Result<()>;
}

/// An entry that is new, has changed, or had no stamp.
pub struct Change<'a> {
    pub inode: &'a Inode,
    pub entry: Entry,
    pub stamp: Option<Hash>,
    /// True if the copy has a regular file that may change in place.
    pub patch: bool,
}

/// The first name of an inode that has several.
#[derive(Default)]
struct First {
    path: Vec<u8>,
    /// If false, the copy may have replaced the inode, so the other names are linked again.
    kept: bool,
}

pub struct Merge<'a, D> {
    dir: &'a Path,
    stamps: Stamps,
    links: HardLinks<First>,
    pub copy: D,
}

impl<'a, D: Destination> Merge<'a, D> {
    pub fn new(dir: &'a Path, stamps: Stamps, copy: D) -> Self {
        Self {
            dir,
            stamps,
            links: HardLinks::default(),
            copy,
        }
    }

    pub fn visit(&mut self, walk: &mut Walk) -> io::Result<()> {
        self.remove_while(|path| precedes(path, &walk.path))?;
        if self.copy.index().record_of(&walk.path).is_some()
            && let Some(stat) = walk.peek()
            && self.keep(&walk.path, &stat)?
        {
            return Ok(());
        }
        match walk.open()? {
            Some(inode) if !self.keep(&walk.path, &inode.stat)? => self.put(&walk.path, &inode),
            _ => Ok(()),
        }
    }

    /// Removes the records that follow the last entry of the walk.
    pub fn finish(&mut self) -> io::Result<()> {
        self.remove_while(|_| true)
    }

    fn remove_while(&mut self, is_gone: impl Fn(&[u8]) -> bool) -> io::Result<()> {
        while self.copy.index().record.is_some() && is_gone(&self.copy.index().path) {
            self.copy.remove()?;
            self.copy.index().skip_tree()?;
        }
        Ok(())
    }

    /// Keeps the current record and returns true if the entry is unchanged.
    fn keep(&mut self, path: &[u8], stat: &FileStat) -> io::Result<bool> {
        let record = self.copy.index().record_of(path);
        let stamp = record.and_then(|record| record.stamp);
        let unchanged = stamp.is_some_and(|stamp| match self.links.get(stat) {
            Some(first) => first.kept && stamp == hash(&first.path),
            None => stamp == self.stamps.of(stat),
        });
        if unchanged {
            self.links.insert(stat, || First {
                path: path.to_vec(),
                kept: true,
            });
            self.copy.keep()?;
            self.copy.index().advance()?;
        }
        Ok(unchanged)
    }

    fn put(&mut self, path: &[u8], inode: &Inode) -> io::Result<()> {
        let mut stamp = self.stamps.issue(inode).at(self.dir, path)?;
        let mut entry = inode.describe(path).at(self.dir, path)?;
        if let Some(first) = self.links.get(&inode.stat) {
            entry.kind = Kind::HardLink(first.path.clone());
            stamp = Some(hash(&first.path));
        }
        self.links.insert(&inode.stat, || First {
            path: path.to_vec(),
            kept: false,
        });
        let old = self.copy.index().record_of(path);
        let is_folder = entry.kind == Kind::Folder;
        let is_file = matches!(entry.kind, Kind::File { .. });
        self.copy.put(Change {
            inode,
            entry,
            stamp,
            patch: is_file && old.is_some_and(|record| record.patchable),
        })?;
        match old {
            Some(_) if is_folder => self.copy.index().advance(),
            Some(_) => self.copy.index().skip_tree(),
            None => Ok(()),
        }
    }
}
