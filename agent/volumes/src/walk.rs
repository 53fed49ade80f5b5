//! Walks a folder depth first, in the order of names.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::Path;

use nix::fcntl::{AtFlags, OFlag, open, openat};
use nix::sys::stat::{FileStat, Mode, fstatat};

use crate::entry::check_depth;
use crate::error::Context;
use crate::inode::{Inode, file_type, list, open_in};

#[derive(PartialEq)]
pub enum Mounts {
    Enter,
    Refuse,
}

struct Level {
    folder: File,
    remaining: Vec<Vec<u8>>,
    path_len: usize,
}

/// A cursor that starts at the root. Skips sockets and entries that vanish.
pub struct Walk<'a> {
    root: &'a Path,
    mounts: Mounts,
    levels: Vec<Level>,
    name: Vec<u8>,
    pub path: Vec<u8>,
}

impl<'a> Walk<'a> {
    pub fn new(root: &'a Path, mounts: Mounts) -> Self {
        Self {
            root,
            mounts,
            levels: Vec::new(),
            name: Vec::new(),
            path: Vec::new(),
        }
    }

    /// Moves to the next entry. Returns false at the end.
    pub fn advance(&mut self) -> bool {
        while let Some(level) = self.levels.last_mut() {
            if let Some(name) = level.remaining.pop() {
                self.path.truncate(level.path_len);
                if level.path_len > 0 {
                    self.path.push(b'/');
                }
                self.path.extend_from_slice(&name);
                self.name = name;
                return true;
            }
            self.levels.pop();
        }
        false
    }

    /// Returns the state of the current entry in one system call. Returns `None` for a folder and
    /// on errors: both need [`Self::open`].
    pub fn peek(&self) -> Option<FileStat> {
        fstatat(
            &self.levels.last()?.folder,
            &*self.name,
            AtFlags::AT_SYMLINK_NOFOLLOW,
        )
        .ok()
        .filter(|stat| file_type(stat) != libc::S_IFDIR)
    }

    /// Opens the current entry, at most once. After a folder, the walk continues inside it.
    pub fn open(&mut self) -> io::Result<Option<Inode>> {
        self.enter().at(self.root, &self.path)
    }

    fn enter(&mut self) -> io::Result<Option<Inode>> {
        check_depth(self.levels.len())?;
        let flags = OFlag::O_PATH | OFlag::O_CLOEXEC;
        let opened = match self.levels.last() {
            None => Ok(open(self.root, flags, Mode::empty())?.into()),
            Some(level) if self.mounts == Mounts::Refuse => {
                open_in(&level.folder, &self.name, flags)
            }
            Some(level) => openat(
                &level.folder,
                &*self.name,
                flags | OFlag::O_NOFOLLOW,
                Mode::empty(),
            )
            .map(File::from)
            .map_err(io::Error::from),
        };
        let inode = match opened {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => Inode::new(opened?)?.reopen(false)?,
        };
        match file_type(&inode.stat) {
            libc::S_IFSOCK if !self.path.is_empty() => return Ok(None),
            libc::S_IFDIR => self.levels.push(Level {
                folder: inode.file.try_clone()?,
                remaining: list(&inode.file)?,
                path_len: self.path.len(),
            }),
            _ => {}
        }
        Ok(Some(inode))
    }
}

/// A value for each visited inode that has several names.
#[derive(Default)]
pub struct HardLinks<T>(HashMap<(u64, u64), T>);

impl<T> HardLinks<T> {
    pub fn get(&self, stat: &FileStat) -> Option<&T> {
        self.0.get(&Self::key(stat)?)
    }

    pub fn insert(&mut self, stat: &FileStat, value: impl FnOnce() -> T) {
        if let Some(key) = Self::key(stat) {
            self.0.entry(key).or_insert_with(value);
        }
    }

    fn key(stat: &FileStat) -> Option<(u64, u64)> {
        (stat.st_nlink > 1 && file_type(stat) != libc::S_IFDIR)
            .then_some((stat.st_dev, stat.st_ino))
    }
}
