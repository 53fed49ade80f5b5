//! Creates files in a folder that is treated as `/`.

use super::root::{resolve, resolve_parent};
use images::tar_reader::{SparseMap, write_content};
use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::time::TimeSpec;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use tokio_util::sync::CancellationToken;
use volume_data::Meter;

/// Amount of a file that is copied between two checks of the free space.
const PIECE_BYTES: u64 = 16 << 20;
/// Disk space that is counted for each name.
const ENTRY_BYTES: u64 = 4 << 10;

/// User and group id.
pub(crate) type Owner = (u32, u32);

/// The extended attribute that is copied: that of `setcap`.
pub const CAPABILITY: &str = "security.capability";

pub(crate) enum Content<'a> {
    Dir,
    File(File),
    Stream(&'a mut dyn Read),
    /// A file with holes, and the data of its extents.
    Sparse(SparseMap, &'a mut dyn Read),
    Symlink(PathBuf),
    /// Further name of the file with this path inside the root.
    HardLink(PathBuf),
    /// A FIFO or device, with its number.
    Special(SFlag, u64),
}

#[derive(Clone)]
pub(crate) struct Attributes {
    pub owner: Owner,
    pub mode: u32,
    pub modified: TimeSpec,
    pub capability: Option<Vec<u8>>,
}

pub(crate) struct Writer<'a> {
    root: &'a Path,
    /// Replaces the owner of all files.
    pub owner: Option<Owner>,
    /// Changes the mode of all files, as `chmod` does.
    pub chmod: Option<&'a str>,
    pub cancel: CancellationToken,
    /// Stops the writes at the disk's reserve.
    pub meter: Meter,
}

/// Sets owner and mode of a path that is no link.
pub(crate) fn set_access(path: &Path, (uid, gid): Owner, mode: u32) -> io::Result<()> {
    // Changing the owner clears setuid, so it comes first.
    lchown(path, Some(uid), Some(gid))?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

impl<'a> Writer<'a> {
    pub fn new(root: &'a Path) -> Self {
        Self {
            root,
            owner: None,
            chmod: None,
            cancel: CancellationToken::new(),
            meter: Meter::after_first_bytes(root),
        }
    }

    pub fn is_dir(&self, path: &Path) -> bool {
        resolve(self.root, path).is_ok_and(|path| path.is_dir())
    }

    /// Creates a folder and its parents where missing. Returns its path on the node.
    pub fn create_dirs(&mut self, path: &Path) -> io::Result<PathBuf> {
        let path = resolve(self.root, path)?;
        let missing: Vec<&Path> = path.ancestors().take_while(|dir| !dir.is_dir()).collect();
        for dir in missing.into_iter().rev() {
            if dir.exists() {
                return Err(nix::Error::ENOTDIR.into());
            }
            fs::create_dir(dir)?;
            set_access(dir, self.owner.unwrap_or_default(), 0o755)?;
        }
        Ok(path)
    }

    /// Removes the path with its content if it is a folder, and no link to one.
    pub fn remove_dir(&mut self, path: &Path) -> io::Result<()> {
        let at = resolve_parent(self.root, path)?;
        match at != self.root && at.symlink_metadata().is_ok_and(|meta| meta.is_dir()) {
            true => fs::remove_dir_all(at),
            false => Ok(()),
        }
    }

    /// Creates an empty file in an existing folder. Returns its path on the node, for [`Attributes::apply`].
    pub fn create_file(&mut self, path: &Path) -> io::Result<(File, PathBuf)> {
        let at = resolve_parent(self.root, path)?;
        Ok((File::create_new(&at)?, at))
    }

    /// Creates or replaces a file. A folder is merged into an existing one, also behind a link such as `/lib`.
    pub fn put(
        &mut self,
        path: &Path,
        content: Content<'_>,
        attributes: &Attributes,
    ) -> io::Result<()> {
        if self.cancel.is_cancelled() {
            return Err(nix::Error::ECANCELED.into());
        }
        self.create(path, content, attributes)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
    }

    fn copy_file(&mut self, from: &File, to: &mut File) -> io::Result<()> {
        loop {
            let copied = io::copy(&mut from.take(PIECE_BYTES), to)?;
            self.meter.take(copied)?;
            if copied < PIECE_BYTES {
                return Ok(());
            }
        }
    }

    fn create(
        &mut self,
        path: &Path,
        content: Content<'_>,
        attributes: &Attributes,
    ) -> io::Result<()> {
        self.meter.take(ENTRY_BYTES)?;
        let is_dir = matches!(content, Content::Dir);
        let owner = self.owner.unwrap_or(attributes.owner);
        let mut mode = attributes.mode & 0o7777;
        if let Some(text) = self.chmod {
            mode = dockerfile::parse_mode(text, mode, is_dir).map_err(io::Error::other)?;
        }
        if is_dir && self.is_dir(path) {
            return set_access(&resolve(self.root, path)?, owner, mode);
        }
        let (parent, name) = path
            .parent()
            .zip(path.file_name())
            .ok_or(nix::Error::EISDIR)?;
        let at = self.create_dirs(parent)?.join(name);
        if at.symlink_metadata().is_ok() {
            fs::remove_file(&at)?;
        }
        match content {
            Content::HardLink(other) => {
                return fs::hard_link(resolve_parent(self.root, &other)?, &at);
            }
            Content::Symlink(target) => {
                symlink(target, &at)?;
                return lchown(&at, Some(owner.0), Some(owner.1));
            }
            Content::Dir => fs::create_dir(&at)?,
            Content::Special(kind, device) => mknod(&at, kind, Mode::empty(), device)?,
            Content::File(file) => self.copy_file(&file, &mut File::create_new(&at)?)?,
            Content::Stream(data) => write_content(data, None, File::create_new(&at)?)?,
            Content::Sparse(map, data) => write_content(data, Some(map), File::create_new(&at)?)?,
        }
        let changed = Attributes {
            owner,
            mode,
            ..attributes.clone()
        };
        changed.apply(&at)
    }
}

impl Attributes {
    /// Sets the attributes of a path on the node that is no link.
    pub fn apply(&self, path: &Path) -> io::Result<()> {
        set_access(path, self.owner, self.mode & 0o7777)?;
        if let Some(value) = &self.capability {
            xattr::set(path, CAPABILITY, value)?;
        }
        let (time, flags) = (&self.modified, UtimensatFlags::NoFollowSymlink);
        Ok(utimensat(AT_FDCWD, path, time, time, flags)?)
    }
}
