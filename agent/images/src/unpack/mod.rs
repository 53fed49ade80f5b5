//! Unpacks a layer's tar archive into a folder for overlayfs, as the OCI image specification defines it.
//!
//! - `.wh.NAME` becomes the whiteout device 0:0, and `.wh..wh..opq` the attribute `trusted.overlay.opaque`. Both hide
//!   content of lower layers, but not of this layer.
//! - Parent folders that the layer doesn't describe get the attributes of the lower layers' folder, or else root and
//!   mode 0755.
//! - Owners, modes including setuid, times, extended attributes, hard links, devices and FIFOs are preserved.
//!   Attributes that control overlayfs (`trusted.overlay.*`, `user.overlay.*`) are ignored.
//! - Paths stay inside the folder: a leading `/` stands for it, `..` can't leave it, and links in parent paths are
//!   resolved within it. Only newly created files are opened.

mod implied;
mod metadata;
mod target;

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{AtFlags, OFlag, openat};
use nix::sys::stat::{FileStat, Mode, SFlag, UtimensatFlags, makedev, mkdirat, mknodat, utimensat};
use nix::unistd::{linkat, symlinkat};

use crate::archive::{
    Entry, Extent, Kind, Rules, SparseMap, TarError, TarReader, normalise, printable,
};
use crate::error::{Error, Result};
use crate::fault::Fault;
use crate::limits::{Budget, within};
use crate::recipe::Recorder;
use crate::root_dir::{file_type, open_dir_at, remove_at, split, stat_at};

pub(crate) use implied::ImpliedDirs;
pub(crate) use metadata::OPAQUE_XATTR;
use metadata::{set_opaque, timespec};
use target::Target;

pub(crate) const WHITEOUT: &[u8] = b".wh.";
const WHITEOUT_META: &[u8] = b".wh..wh.";
pub(crate) const WHITEOUT_OPAQUE: &[u8] = b".wh..wh..opq";
/// Memory for the paths of [`ImpliedDirs`]. One entry can imply thousands of them.
const IMPLIED_BYTES_MAX: u64 = 64 << 20;
/// Sizes of the pieces that go to the disk during unpacking. Smaller files are cheaper to write together at the end.
const WRITEBACK_BYTES_MIN: usize = 64 << 10;
const WRITEBACK_BYTES_MAX: usize = 4 << 20;

/// Unpacks the archive into `into`, an empty folder, and writes its recipe to the file `recipe`. `object` names the
/// layer in errors. Returns the size of all files in bytes, and the folders that still need the attributes of the lower
/// layers. After a failure, the caller must remove the partly filled folder.
pub(crate) fn unpack(
    object: &str,
    tar: impl Read,
    into: &Path,
    recipe: &Path,
    budget: &Budget,
) -> Result<(u64, ImpliedDirs)> {
    let mut reader = TarReader::new(
        Recorder::create(tar, recipe)?,
        Rules::Layer,
        budget.limits.into(),
    )
    .writing_to(into);
    let mut unpacker = Unpacker {
        target: Target::open(object, into)?,
        budget,
        implied: ImpliedDirs::default(),
        implied_bytes: 0,
        parent: None,
        dir_times: HashMap::new(),
        bytes: 0,
        buffer: vec![0; 128 << 10],
    };
    while let Some(entry) = reader
        .next_entry()
        .map_err(|error| unpacker.target.tar_error(error))?
    {
        budget
            .take_entry()
            .map_err(|fault| Error::invalid(object, fault))?;
        unpacker.entry(&entry, &mut reader)?;
    }
    unpacker.finish()?;
    // The layer's digest covers the data behind the end of the archive, so the caller must read it, too.
    let mut rest = reader.into_inner();
    std::io::copy(&mut rest, &mut std::io::sink())
        .map_err(|error| unpacker.target.tar_error(TarError::Read(error)))?;
    rest.finish()?;
    Ok((unpacker.bytes, unpacker.implied))
}

struct Unpacker<'a> {
    target: Target<'a>,
    budget: &'a Budget,
    implied: ImpliedDirs,
    implied_bytes: u64,
    /// Last parent folder used, because most entries follow others of the same folder. Cleared when an entry replaces
    /// another.
    parent: Option<(Vec<u8>, OwnedFd)>,
    /// Modification times of folders. They are set at the end, because adding files changes them.
    dir_times: HashMap<Vec<u8>, (i64, u32)>,
    bytes: u64,
    buffer: Vec<u8>,
}

impl Unpacker<'_> {
    fn entry(&mut self, entry: &Entry, data: &mut TarReader<Recorder<impl Read>>) -> Result<()> {
        let path = normalise(&entry.path)
            .ok_or_else(|| self.target.fault(Fault::Traversal(entry.printable_path())))?;
        let (parent, name) = split(&path);
        if name.is_empty() {
            return self.root_entry(entry);
        }
        if name.starts_with(WHITEOUT) {
            return self.whiteout(entry, parent, name);
        }
        let dir = self.parent_dir(parent)?;
        let result = self.place(entry, &path, &dir, name, data);
        // After a replacement, the folder may no longer be part of the tree.
        if let Ok(Placed::Added) = result {
            self.parent = Some((parent.to_vec(), dir));
        }
        result.map(drop)
    }

    /// Sets the attributes of the root folder, from the entry `./`.
    fn root_entry(&mut self, entry: &Entry) -> Result<()> {
        if entry.kind != Kind::Directory {
            let reason = "it names the root but is not a folder".to_owned();
            return Err(self.target.fault(Fault::Entry {
                path: entry.printable_path(),
                reason,
            }));
        }
        let root = self
            .target
            .root
            .resolve(b"", OFlag::O_RDONLY | OFlag::O_DIRECTORY)
            .map_err(self.target.failed("open", b""))?;
        self.target.open_metadata(entry, &root, b"")?;
        self.dir_times.insert(Vec::new(), entry.mtime);
        Ok(())
    }

    /// Opens the folder that an entry belongs to. Creates it if the layer doesn't describe it.
    fn parent_dir(&mut self, path: &[u8]) -> Result<OwnedFd> {
        if let Some((cached, fd)) = self.parent.take()
            && cached == path
        {
            return Ok(fd);
        }
        let mut counted = Ok(());
        let dir = self.target.root.make_dirs(path, &mut |dir, path| {
            self.implied_bytes += path.len() as u64;
            counted = self.budget.take_entry().and(within(
                "length of all undescribed folders' paths",
                self.implied_bytes,
                IMPLIED_BYTES_MAX,
            ));
            self.implied.add(dir, path)
        });
        counted.map_err(|fault| self.target.fault(fault))?;
        dir.map_err(self.target.failed("create", path))
    }

    /// Sets the attributes of an existing folder.
    fn describe_dir(
        &mut self,
        entry: &Entry,
        path: &[u8],
        parent: &OwnedFd,
        name: &[u8],
    ) -> Result<()> {
        let dir = open_dir_at(parent, name).map_err(self.target.failed("open", path))?;
        self.implied
            .remove(&dir)
            .map_err(self.target.failed("stat", path))?;
        self.dir_times.insert(path.to_vec(), entry.mtime);
        self.target.open_metadata(entry, &dir, path)
    }

    fn place(
        &mut self,
        entry: &Entry,
        path: &[u8],
        dir: &OwnedFd,
        name: &[u8],
        data: &mut TarReader<Recorder<impl Read>>,
    ) -> Result<Placed> {
        let mut placed = Placed::Added;
        let mut opaque = false;
        if let Some(old) = stat_at(dir, name).map_err(self.target.failed("stat", path))? {
            if entry.kind == Kind::Directory && file_type(&old) == SFlag::S_IFDIR {
                self.describe_dir(entry, path, dir, name)?;
                return Ok(placed);
            }
            // This layer hides the lower folder, so the new one must not be merged with it.
            opaque = entry.kind == Kind::Directory && is_whiteout(&old);
            if !is_whiteout(&old) {
                data.get_mut()
                    .keep_content(&self.target.root.full_path(b""))?;
            }
            remove_at(dir.as_fd(), name).map_err(self.target.failed("replace", path))?;
            placed = Placed::Replaced;
        }
        let os_name = OsStr::from_bytes(name);
        match entry.kind {
            Kind::Directory => {
                mkdirat(dir, os_name, Mode::from_bits_truncate(0o700))
                    .map_err(self.target.failed("create", path))?;
                self.describe_dir(entry, path, dir, name)?;
                if opaque {
                    set_opaque(dir, name).map_err(self.target.failed("mark opaque", path))?;
                }
            }
            Kind::File => self.file(entry, path, dir, name, data)?,
            Kind::HardLink => self.hard_link(entry, path, dir, name)?,
            Kind::Symlink => {
                symlinkat(OsStr::from_bytes(&entry.target), dir, os_name)
                    .map_err(self.target.failed("create", path))?;
                self.target.node_metadata(entry, path, dir, name)?;
            }
            Kind::CharDevice | Kind::BlockDevice | Kind::Fifo => {
                let kind = match entry.kind {
                    Kind::CharDevice => SFlag::S_IFCHR,
                    Kind::BlockDevice => SFlag::S_IFBLK,
                    _ => SFlag::S_IFIFO,
                };
                let device = makedev(entry.device.0.into(), entry.device.1.into());
                mknodat(dir, os_name, kind, Mode::from_bits_truncate(0o600), device)
                    .map_err(self.target.failed("create", path))?;
                self.target.node_metadata(entry, path, dir, name)?;
            }
        }
        Ok(placed)
    }

    fn file(
        &mut self,
        entry: &Entry,
        path: &[u8],
        dir: &OwnedFd,
        name: &[u8],
        data: &mut TarReader<Recorder<impl Read>>,
    ) -> Result<()> {
        let flags =
            OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let file = openat(
            dir,
            OsStr::from_bytes(name),
            flags,
            Mode::from_bits_truncate(0o600),
        )
        .map_err(self.target.failed("create", path))?;
        let file = File::from(file);
        match data.take_sparse_map() {
            // The recipe keeps the data of a sparse file, because its references are to whole files.
            Some(SparseMap { size, extents }) => {
                self.budget
                    .take_bytes(size - entry.size)
                    .map_err(|fault| self.target.fault(fault))?;
                file.set_len(size)
                    .map_err(Error::io("write", &self.target.root.full_path(path)))?;
                for extent in extents {
                    self.write_extent(&file, path, extent, data)?;
                }
            }
            None => {
                data.get_mut().file_follows(path, entry.size)?;
                let whole = Extent {
                    offset: 0,
                    length: entry.size,
                };
                self.write_extent(&file, path, whole, data)?;
            }
        }
        self.bytes = self.bytes.saturating_add(entry.size);
        self.target.open_metadata(entry, &file, path)?;
        let time = timespec(entry.mtime);
        nix::sys::stat::futimens(&file, &time, &time)
            .map_err(self.target.failed("set the time of", path))
    }

    fn write_extent(
        &mut self,
        file: &File,
        path: &[u8],
        extent: Extent,
        data: &mut impl Read,
    ) -> Result<()> {
        let mut data = data.take(extent.length);
        let (mut left, mut unwritten) = (extent.length, 0);
        while left > 0 {
            let n = match data.read(&mut self.buffer) {
                Ok(0) => return Err(self.target.fault(Fault::Truncated)),
                Ok(n) => n,
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(self.target.tar_error(TarError::Read(error))),
            };
            file.write_all_at(&self.buffer[..n], extent.offset + (extent.length - left))
                .map_err(|error| Error::io("write", &self.target.root.full_path(path))(error))?;
            left = left.saturating_sub(n as u64);
            unwritten += n;
            if unwritten
                >= if left == 0 {
                    WRITEBACK_BYTES_MIN
                } else {
                    WRITEBACK_BYTES_MAX
                }
            {
                start_writeback(file);
                unwritten = 0;
            }
        }
        Ok(())
    }

    fn hard_link(&self, entry: &Entry, path: &[u8], dir: &OwnedFd, name: &[u8]) -> Result<()> {
        let target = normalise(&entry.target).ok_or_else(|| {
            self.target.fault(Fault::LinkOutside {
                path: entry.printable_path(),
                target: printable(&entry.target),
            })
        })?;
        let missing = || {
            self.target.fault(Fault::LinkMissing {
                path: entry.printable_path(),
                target: printable(&entry.target),
            })
        };
        let (target_parent, target_name) = split(&target);
        if target_name.is_empty() {
            return Err(missing());
        }
        let target_dir = match self.target.root.dir(target_parent) {
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) => return Err(missing()),
            result => result.map_err(self.target.failed("open", target_parent))?,
        };
        // A hard link to a symlink is another name of the symlink, so the last name isn't followed.
        match linkat(
            &target_dir,
            OsStr::from_bytes(target_name),
            dir,
            OsStr::from_bytes(name),
            AtFlags::empty(),
        ) {
            Err(Errno::ENOENT) => Err(missing()),
            Err(Errno::EPERM) => Err(self.target.fault(Fault::Entry {
                path: entry.printable_path(),
                reason: format!(
                    "it is a hard link to the folder `{}`",
                    printable(&entry.target)
                ),
            })),
            result => result.map_err(self.target.failed("link", path)),
        }
    }

    fn whiteout(&mut self, entry: &Entry, parent: &[u8], name: &[u8]) -> Result<()> {
        if name.starts_with(WHITEOUT_META) && name != WHITEOUT_OPAQUE {
            // AUFS writes these for its own use.
            return Ok(());
        }
        let dir = self.parent_dir(parent)?;
        if name == WHITEOUT_OPAQUE {
            return set_opaque(&dir, b".").map_err(self.target.failed("mark opaque", parent));
        }
        let hidden = &name[WHITEOUT.len()..];
        if matches!(hidden, b"" | b"." | b"..") {
            return Err(self.target.fault(Fault::Traversal(entry.printable_path())));
        }
        let path = [parent, hidden].join(&b'/');
        match stat_at(&dir, hidden).map_err(self.target.failed("stat", &path))? {
            None => mknodat(
                &dir,
                OsStr::from_bytes(hidden),
                SFlag::S_IFCHR,
                Mode::empty(),
                makedev(0, 0),
            )
            .map_err(self.target.failed("create whiteout", &path))?,
            // A folder of this layer stays and hides the lower one by being opaque. Any other file hides it anyway.
            Some(own) if file_type(&own) == SFlag::S_IFDIR => {
                set_opaque(&dir, hidden).map_err(self.target.failed("mark opaque", &path))?;
            }
            Some(_) => {}
        }
        self.parent = Some((parent.to_vec(), dir));
        Ok(())
    }

    /// Sets the times of folders, after all files have been added.
    fn finish(&mut self) -> Result<()> {
        for (path, mtime) in &self.dir_times {
            let (parent, name) = split(path);
            let Ok(dir) = self.target.root.dir(parent) else {
                continue;
            };
            let name = if name.is_empty() { b"." } else { name };
            // A later entry may have replaced the folder.
            if !matches!(stat_at(&dir, name), Ok(Some(stat)) if file_type(&stat) == SFlag::S_IFDIR)
            {
                continue;
            }
            let time = timespec(*mtime);
            utimensat(
                &dir,
                OsStr::from_bytes(name),
                &time,
                &time,
                UtimensatFlags::NoFollowSymlink,
            )
            .map_err(self.target.failed("set the time of", path))?;
        }
        Ok(())
    }
}

/// Effect of placing an entry. After a replacement, open folders may be outside of the tree.
enum Placed {
    Added,
    Replaced,
}

/// Starts writing a file to the disk without waiting. The store's sync then has less to do, and reports any error.
fn start_writeback(file: &File) {
    // SAFETY: the descriptor is open, and the call takes no pointers.
    unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

pub(crate) fn is_whiteout(stat: &FileStat) -> bool {
    file_type(stat) == SFlag::S_IFCHR && stat.st_rdev == makedev(0, 0)
}

#[cfg(test)]
mod tests;
