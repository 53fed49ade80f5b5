//! Creates, replaces and removes entries in a folder, without ever leaving the folder.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, open, openat};
use nix::sys::stat::{Mode, SFlag, fchmod, fstat, mkdirat, mknodat};
use nix::unistd::{UnlinkatFlags, linkat, symlinkat, unlinkat};

use crate::entry::{Attributes, Entry, Kind, check_depth, names};
use crate::error::{Context, invalid};
use crate::inode::{Inode, file_type, list, mtime, open_in};
use crate::writeback::Writeback;

/// Mode of a new file until it has its owner.
const PRIVATE: Mode = Mode::S_IRUSR.union(Mode::S_IWUSR);

struct Level {
    name: Vec<u8>,
    folder: Inode,
    /// Applied on leaving the folder. Without attributes, the folder gets its mtime back.
    attributes: Option<Attributes>,
}

/// The folder that is written. Accepts entries in any order; the order of a walk is the fastest.
pub struct Target<'a> {
    pub root: &'a Path,
    /// The open folders from the root to the latest entry.
    levels: Vec<Level>,
    pub writeback: Writeback,
}

impl<'a> Target<'a> {
    pub fn open(root: &'a Path) -> io::Result<Self> {
        let file =
            open(root, OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty()).at(root, b"")?;
        let folder = Inode::new(file.into()).at(root, b"")?;
        let writeback = Writeback::new(folder.file.try_clone().at(root, b"")?);
        Ok(Self {
            root,
            levels: vec![Level {
                name: Vec::new(),
                folder,
                attributes: None,
            }],
            writeback,
        })
    }

    /// Creates `entry` in place of anything at its path; only a folder in place of a folder keeps
    /// the content. Returns a regular file, to be written and passed to [`Self::close`].
    pub fn create(&mut self, entry: &Entry) -> io::Result<Option<Inode>> {
        if entry.kind == Kind::Folder {
            self.move_to(&names(&entry.path).at(self.root, &entry.path)?, true)?;
            let depth = self.levels.len() - 1;
            self.levels[depth].attributes = Some(entry.attributes.clone());
            return Ok(None);
        }
        let name = self.move_to_parent(&entry.path)?;
        match self.make(name, entry) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                remove_all(self.current(), name, 0).and_then(|()| self.make(name, entry))
            }
            result => result,
        }
        .at(self.root, &entry.path)
    }

    /// Opens an existing regular file for writing.
    pub fn edit(&mut self, path: &[u8]) -> io::Result<Inode> {
        let name = self.move_to_parent(path)?;
        open_in(self.current(), name, OFlag::O_PATH)
            .and_then(Inode::new)
            .and_then(|inode| match file_type(&inode.stat) {
                libc::S_IFREG => inode.reopen(true),
                _ => Err(invalid("not a regular file")),
            })
            .at(self.root, path)
    }

    pub fn write(
        &mut self,
        inode: &Inode,
        entry: &Entry,
        offset: u64,
        data: &[u8],
    ) -> io::Result<()> {
        inode
            .file
            .write_all_at(data, offset)
            .at(self.root, &entry.path)?;
        self.writeback.wrote(data.len()).at(self.root, b"")
    }

    /// Gives a regular file its size and attributes.
    pub fn close(&mut self, inode: Inode, entry: &Entry) -> io::Result<()> {
        if let Kind::File { size } = entry.kind
            && size != fstat(&inode.file).at(self.root, &entry.path)?.st_size as u64
        {
            inode.file.set_len(size).at(self.root, &entry.path)?;
        }
        inode.apply(&entry.attributes).at(self.root, &entry.path)?;
        self.writeback.add(inode);
        Ok(())
    }

    pub fn remove(&mut self, path: &[u8]) -> io::Result<()> {
        let name = self.move_to_parent(path)?;
        remove_all(self.current(), name, 0).at(self.root, path)
    }

    /// Applies the remaining attributes and waits until all changes are durable.
    pub fn finish(mut self) -> io::Result<()> {
        self.leave(0)?;
        self.writeback.finish().at(self.root, b"")
    }

    /// Applies the remaining attributes.
    pub fn finish_without_sync(mut self) -> io::Result<()> {
        self.leave(0)
    }

    fn current(&self) -> &File {
        &self.levels[self.levels.len() - 1].folder.file
    }

    fn make(&mut self, name: &[u8], entry: &Entry) -> io::Result<Option<Inode>> {
        let folder = self.current();
        match &entry.kind {
            Kind::Folder => unreachable!("`move_to` creates folders"),
            Kind::File { .. } => {
                let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
                return Inode::new(openat(folder, name, flags, PRIVATE)?.into()).map(Some);
            }
            // Tar writes a link to itself for a file that is listed twice.
            Kind::HardLink(first) if *first == entry.path => {
                return open_in(folder, name, OFlag::O_PATH).map(|_| None);
            }
            Kind::HardLink(first) => {
                let (parents, first_name) = split(first)?;
                let mut parent = self.levels[0].folder.file.try_clone()?;
                for name in parents {
                    parent = open_in(&parent, name, OFlag::O_DIRECTORY)?;
                }
                linkat(&parent, first_name, folder, name, AtFlags::empty())?;
                self.writeback.add_everything();
                return Ok(None);
            }
            Kind::Symlink(target) => symlinkat(&**target, folder, name)?,
            Kind::Fifo => mknodat(folder, name, SFlag::S_IFIFO, PRIVATE, 0)?,
            Kind::CharDevice(device) => mknodat(folder, name, SFlag::S_IFCHR, PRIVATE, *device)?,
            Kind::BlockDevice(device) => mknodat(folder, name, SFlag::S_IFBLK, PRIVATE, *device)?,
        }
        let inode = Inode::new(open_in(folder, name, OFlag::O_PATH)?)?;
        inode.apply(&entry.attributes)?;
        self.writeback.add(inode);
        Ok(None)
    }

    /// Returns the last name of `path`.
    fn move_to_parent<'p>(&mut self, path: &'p [u8]) -> io::Result<&'p [u8]> {
        let (parents, name) = split(path).at(self.root, path)?;
        self.move_to(&parents, false)?;
        Ok(name)
    }

    /// Opens the folders `names` and creates the missing ones. `explicit` means that the last
    /// folder has an entry of its own.
    fn move_to(&mut self, names: &[&[u8]], explicit: bool) -> io::Result<()> {
        let shared = self.levels[1..]
            .iter()
            .zip(names)
            .take_while(|(level, name)| level.name == **name)
            .count();
        self.leave(shared + 1)?;
        for (depth, name) in names.iter().enumerate().skip(shared) {
            let folder = ensure_folder(self.current(), name, explicit && depth + 1 == names.len())
                .and_then(Inode::new)
                .at(self.root, &names[..=depth].join(&b'/'))?;
            self.levels.push(Level {
                name: name.to_vec(),
                folder,
                attributes: None,
            });
        }
        Ok(())
    }

    fn leave(&mut self, remaining: usize) -> io::Result<()> {
        while self.levels.len() > remaining
            && let Some(Level {
                name,
                folder,
                attributes,
            }) = self.levels.pop()
        {
            let result = match attributes {
                Some(attributes) => folder.apply(&attributes),
                None => folder.set_mtime(mtime(&folder.stat)),
            };
            if result.is_err() {
                let parents = self.levels.iter().skip(1).map(|level| &*level.name);
                let path = parents.chain([&*name]).collect::<Vec<_>>().join(&b'/');
                return result.at(self.root, &path);
            }
            self.writeback.add(folder);
        }
        Ok(())
    }
}

fn split(path: &[u8]) -> io::Result<(Vec<&[u8]>, &[u8])> {
    let mut parents = names(path)?;
    let name = parents
        .pop()
        .ok_or_else(|| invalid("the root must be a folder"))?;
    Ok((parents, name))
}

fn ensure_folder(parent: &File, name: &[u8], explicit: bool) -> io::Result<File> {
    match open_in(parent, name, OFlag::O_DIRECTORY) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) if error.kind() == io::ErrorKind::NotADirectory && explicit => {
            remove_all(parent, name, 0)?
        }
        result => return result,
    }
    mkdirat(parent, name, Mode::S_IRWXU)?;
    let folder = open_in(parent, name, OFlag::O_DIRECTORY)?;
    if !explicit {
        fchmod(&folder, Mode::from_bits_truncate(0o755))?;
    }
    Ok(folder)
}

fn remove_all(parent: &File, name: &[u8], depth: usize) -> io::Result<()> {
    match unlinkat(parent, name, UnlinkatFlags::NoRemoveDir) {
        Err(Errno::EISDIR) => check_depth(depth)?,
        Err(Errno::ENOENT) => return Ok(()),
        result => return Ok(result?),
    }
    let folder = open_in(parent, name, OFlag::O_DIRECTORY)?;
    for child in list(&folder)? {
        remove_all(&folder, &child, depth + 1)?;
    }
    Ok(unlinkat(parent, name, UnlinkatFlags::RemoveDir)?)
}
