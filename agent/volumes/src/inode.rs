//! An open file of any kind, and its attributes.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::PermissionsExt;

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, OpenHow, ResolveFlag, openat2, readlinkat};
use nix::sys::stat::{FileStat, UtimensatFlags, fstat, futimens, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::{fchownat, geteuid};
use xattr::FileExt;

use crate::entry::{Attributes, Entry, Kind};
use crate::error::invalid;

/// Limit for all extended attributes of one file.
const XATTR_BYTES_MAX: usize = 1 << 20;

/// Opens `name` in `folder`. Follows no link and refuses a mount point.
pub fn open_in(folder: &File, name: &[u8], flags: OFlag) -> io::Result<File> {
    let how = OpenHow::new()
        .flags(flags | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_NO_XDEV | ResolveFlag::RESOLVE_NO_SYMLINKS);
    match openat2(folder, name, how) {
        Err(Errno::EXDEV) => Err(io::Error::new(
            io::ErrorKind::CrossesDevices,
            "is a mount point",
        )),
        result => Ok(result?.into()),
    }
}

/// Returns the names in `folder`, in descending order.
pub fn list(folder: &File) -> io::Result<Vec<Vec<u8>>> {
    let mut names = fs::read_dir(proc_path(folder))?
        .map(|entry| Ok(entry?.file_name().into_vec()))
        .collect::<io::Result<Vec<_>>>()?;
    names.sort_unstable_by(|a, b| b.cmp(a));
    Ok(names)
}

/// Returns a path that resolves to exactly this inode, even if the inode is a symbolic link.
fn proc_path(file: &File) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

pub fn file_type(stat: &FileStat) -> u32 {
    stat.st_mode & libc::S_IFMT
}

pub fn mtime(stat: &FileStat) -> (i64, u32) {
    (stat.st_mtime, stat.st_mtime_nsec as u32)
}

pub struct Inode {
    /// An `O_PATH` descriptor, unless the inode is a regular file or a folder.
    pub file: File,
    /// The state at the time of opening.
    pub stat: FileStat,
}

impl Inode {
    pub fn new(file: File) -> io::Result<Self> {
        Ok(Self {
            stat: fstat(&file)?,
            file,
        })
    }

    /// Reopens the `O_PATH` descriptor of a regular file or a folder for I/O. Opening by name
    /// instead could open a device that has replaced the file.
    pub fn reopen(mut self, write: bool) -> io::Result<Self> {
        if self.has_content() {
            self.file = File::options()
                .read(true)
                .write(write)
                .open(proc_path(&self.file))?;
        }
        Ok(self)
    }

    pub fn has_content(&self) -> bool {
        matches!(file_type(&self.stat), libc::S_IFREG | libc::S_IFDIR)
    }

    pub fn describe(&self, path: &[u8]) -> io::Result<Entry> {
        let stat = &self.stat;
        let kind = match file_type(stat) {
            libc::S_IFDIR => Kind::Folder,
            libc::S_IFREG => Kind::File {
                size: stat.st_size as u64,
            },
            libc::S_IFLNK => Kind::Symlink(readlinkat(&self.file, "")?.into_vec()),
            libc::S_IFIFO => Kind::Fifo,
            libc::S_IFCHR => Kind::CharDevice(stat.st_rdev),
            libc::S_IFBLK => Kind::BlockDevice(stat.st_rdev),
            _ => return Err(invalid("is a socket")),
        };
        let attributes = Attributes {
            uid: stat.st_uid,
            gid: stat.st_gid,
            mode: stat.st_mode & 0o7777,
            mtime: mtime(stat),
            xattrs: self.xattrs()?,
        };
        Ok(Entry {
            path: path.to_vec(),
            kind,
            attributes,
        })
    }

    /// Omits the SELinux label, which belongs to the host.
    fn xattr_names(&self) -> io::Result<Vec<OsString>> {
        let names = if self.has_content() {
            self.file.list_xattr()
        } else {
            xattr::list_deref(proc_path(&self.file))
        };
        match names {
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(Vec::new()),
            names => Ok(names?.filter(|name| name != "security.selinux").collect()),
        }
    }

    fn xattrs(&self) -> io::Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let mut xattrs = BTreeMap::new();
        let mut bytes = 0;
        for name in self.xattr_names()? {
            if let Some(value) = xattr::get_deref(proc_path(&self.file), &name)? {
                bytes += name.len() + value.len();
                xattrs.insert(name.into_vec(), value);
            }
            if bytes > XATTR_BYTES_MAX {
                return Err(invalid("more than 1 MiB of extended attributes"));
            }
        }
        Ok(xattrs)
    }

    /// Sets all attributes. Without root, omits the owners and extended attributes that need root.
    pub fn apply(&self, attributes: &Attributes) -> io::Result<()> {
        let &Attributes {
            uid, gid, mut mode, ..
        } = attributes;
        // The owner comes first: changing it clears capabilities and set-id bits.
        if (uid, gid) != (self.stat.st_uid, self.stat.st_gid) {
            match fchownat(
                &self.file,
                "",
                Some(uid.into()),
                Some(gid.into()),
                AtFlags::AT_EMPTY_PATH,
            ) {
                Err(Errno::EPERM) if !geteuid().is_root() => mode &= !0o6000,
                result => result?,
            }
        }
        for name in self.xattr_names()? {
            if !attributes.xattrs.contains_key(name.as_bytes()) {
                xattr::remove_deref(proc_path(&self.file), name)?;
            }
        }
        for (name, value) in &attributes.xattrs {
            let name = OsStr::from_bytes(name);
            if name != "security.selinux"
                && let Err(error) = xattr::set_deref(proc_path(&self.file), name, value)
                && (error.raw_os_error() != Some(libc::EPERM) || geteuid().is_root())
            {
                return Err(io::Error::new(
                    error.kind(),
                    format!("extended attribute {name:?}: {error}"),
                ));
            }
        }
        let permissions = Permissions::from_mode(mode);
        if self.has_content() {
            self.file.set_permissions(permissions)?;
        } else if file_type(&self.stat) != libc::S_IFLNK {
            fs::set_permissions(proc_path(&self.file), permissions)?;
        }
        self.set_mtime(attributes.mtime)
    }

    pub fn set_mtime(&self, (seconds, nanos): (i64, u32)) -> io::Result<()> {
        let (atime, mtime) = (TimeSpec::UTIME_OMIT, TimeSpec::new(seconds, nanos.into()));
        if self.has_content() {
            return Ok(futimens(&self.file, &atime, &mtime)?);
        }
        let path = proc_path(&self.file);
        Ok(utimensat(
            AT_FDCWD,
            &*path,
            &atime,
            &mtime,
            UtimensatFlags::FollowSymlink,
        )?)
    }
}
