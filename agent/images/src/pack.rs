//! Packs the upper folder of an overlay mount, or an unpacked layer, as a layer's tar archive: the reverse of `unpack`.
//!
//! Entries are sorted by name, so equal folders give equal archives. Sockets are left out. A container may change the
//! folder meanwhile: no path leads out of it, and only regular files are opened.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{OFlag, readlinkat};
use nix::sys::stat::{FileStat, SFlag, fstat, major, minor};

use crate::archive::{Entry, Kind, TAR_END, padding};
use crate::error::{Error, Result};
use crate::recipe::RecipeWriter;
use crate::root_dir::{RootDir, file_type, proc_path, split};
use crate::unpack::{OPAQUE_XATTR, WHITEOUT, WHITEOUT_OPAQUE, is_whiteout};

/// Writes the archive of `upper` to `tar`, and its recipe if one is given. Returns the size of all files in bytes.
/// Empty files at the absolute paths `placeholders` are left out.
pub(crate) fn pack(
    upper: &Path,
    placeholders: &[&str],
    tar: &mut dyn Write,
    recipe: Option<&mut RecipeWriter>,
) -> Result<u64> {
    pack_from(Source::Upper { placeholders }, upper, tar, recipe)
}

/// Writes an archive of an unpacked layer, and its recipe. The archive is the same wherever the layer was unpacked.
pub(crate) fn pack_stored(
    layer: &Path,
    tar: &mut dyn Write,
    recipe: &mut RecipeWriter,
) -> Result<u64> {
    let newest_s = newest_file_s(&RootDir::open(layer)?).map_err(Error::io("pack", layer))?;
    pack_from(Source::Layer { newest_s }, layer, tar, Some(recipe))
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Upper {
        placeholders: &'a [&'a str],
    },
    /// Folders that the layer's archive left out have the time of the unpacking. So no folder gets a later time than
    /// the newest file.
    Layer {
        newest_s: i64,
    },
}

/// Returns the latest time of anything but folders and whiteouts, in seconds since 1970.
fn newest_file_s(root: &RootDir) -> io::Result<i64> {
    let (mut newest_s, mut pending) = (0, vec![Vec::new()]);
    while let Some(path) = pending.pop() {
        let node = root.resolve(&path, OFlag::O_PATH | OFlag::O_NOFOLLOW)?;
        let stat = fstat(&node)?;
        if file_type(&stat) == SFlag::S_IFDIR {
            for child in fs::read_dir(proc_path(&node))? {
                pending.push(join(&path, child?.file_name().as_bytes()));
            }
        } else if !is_whiteout(&stat) {
            newest_s = newest_s.max(stat.st_mtime);
        }
    }
    Ok(newest_s)
}

fn pack_from(
    source: Source<'_>,
    upper: &Path,
    tar: &mut dyn Write,
    recipe: Option<&mut RecipeWriter>,
) -> Result<u64> {
    let mut packer = Packer {
        source,
        root: RootDir::open(upper)?,
        tar: io::BufWriter::with_capacity(128 << 10, tar),
        recipe,
        pending: vec![Vec::new()],
        linked: HashMap::new(),
        bytes: 0,
    };
    while let Some(path) = packer.pending.pop() {
        packer
            .add(&path)
            .map_err(|error| Error::io("pack", &packer.root.full_path(&path))(error))?;
    }
    packer
        .write(TAR_END)
        .and_then(|()| packer.tar.flush())
        .map_err(Error::io("pack", upper))?;
    Ok(packer.bytes)
}

struct Packer<'a, 'b, W: Write> {
    source: Source<'a>,
    root: RootDir,
    tar: io::BufWriter<W>,
    recipe: Option<&'b mut RecipeWriter>,
    /// Paths to add, the next one last.
    pending: Vec<Vec<u8>>,
    /// First path of each file with several names, by inode.
    linked: HashMap<libc::ino_t, Vec<u8>>,
    bytes: u64,
}

impl<W: Write> Packer<'_, '_, W> {
    fn add(&mut self, path: &[u8]) -> io::Result<()> {
        let node = match self.root.resolve(path, OFlag::O_PATH | OFlag::O_NOFOLLOW) {
            // Removed since its folder was listed.
            Err(Errno::ENOENT | Errno::ENOTDIR) => return Ok(()),
            node => node?,
        };
        let stat = fstat(&node)?;
        let (parent, name) = split(path);
        if is_whiteout(&stat) {
            return self.write(&Entry::file(&join(parent, &[WHITEOUT, name].concat()), 0).encode());
        }
        if name.starts_with(WHITEOUT) {
            // Release 0.1.0 unpacked the files in AUFS's own folders, such as `.wh..wh.plnk`.
            if matches!(self.source, Source::Layer { .. }) {
                return Ok(());
            }
            return Err(io::Error::other(
                "layers reserve names that start with `.wh.`; rename the file",
            ));
        }
        let Some(entry) = describe(path, &node, &stat)? else {
            return Ok(());
        };
        match entry.kind {
            Kind::Directory => self.folder(path, entry, &node),
            Kind::File => self.file(entry, &node, &stat),
            _ => self.write(&entry.encode()),
        }
    }

    fn folder(&mut self, path: &[u8], mut entry: Entry, node: &OwnedFd) -> io::Result<()> {
        let folder = File::open(proc_path(node))?;
        entry.xattrs = xattrs(&folder)?;
        if let Source::Layer { newest_s } = self.source {
            entry.mtime.0 = entry.mtime.0.min(newest_s);
        }
        entry
            .path
            .extend(if path.is_empty() { "./" } else { "/" }.bytes());
        if !path.is_empty() || (entry.mode, entry.uid, entry.gid) != (0o755, 0, 0) {
            self.write(&entry.encode())?;
        }
        let opaque = xattr::FileExt::get_xattr(&folder, OsStr::from_bytes(OPAQUE_XATTR))?;
        if opaque.is_some_and(|value| value == b"y") {
            self.write(&Entry::file(&join(path, WHITEOUT_OPAQUE), 0).encode())?;
        }
        let first = self.pending.len();
        for child in fs::read_dir(proc_path(node))? {
            self.pending.push(join(path, child?.file_name().as_bytes()));
        }
        self.pending[first..].sort_by(|a, b| b.cmp(a));
        Ok(())
    }

    fn file(&mut self, mut entry: Entry, node: &OwnedFd, stat: &FileStat) -> io::Result<()> {
        if let Source::Upper { placeholders } = self.source
            && stat.st_size == 0
            && placeholders
                .iter()
                .any(|path| path.trim_start_matches('/').as_bytes() == entry.path)
        {
            return Ok(());
        }
        if stat.st_nlink > 1 {
            if let Some(first) = self.linked.get(&stat.st_ino) {
                (entry.kind, entry.target) = (Kind::HardLink, first.clone());
                return self.write(&entry.encode());
            }
            self.linked.insert(stat.st_ino, entry.path.clone());
        }
        let file = File::open(proc_path(node))?;
        entry.xattrs = xattrs(&file)?;
        entry.size = stat.st_size.unsigned_abs();
        self.write(&entry.encode())?;
        // A file that shrinks meanwhile is filled with zeros.
        io::copy(
            &mut file.chain(io::repeat(0)).take(entry.size),
            &mut self.tar,
        )?;
        if let Some(recipe) = &mut self.recipe {
            recipe.file(&entry.path, entry.size)?;
        }
        self.bytes += entry.size;
        self.write(padding(entry.size))
    }

    /// Writes bytes that are no file's content.
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(recipe) = &mut self.recipe {
            recipe.write_all(bytes)?;
        }
        self.tar.write_all(bytes)
    }
}

/// Returns an entry without size and extended attributes, or `None` for a socket.
fn describe(path: &[u8], node: &OwnedFd, stat: &FileStat) -> io::Result<Option<Entry>> {
    let kind = match file_type(stat) {
        SFlag::S_IFREG => Kind::File,
        SFlag::S_IFDIR => Kind::Directory,
        SFlag::S_IFLNK => Kind::Symlink,
        SFlag::S_IFCHR => Kind::CharDevice,
        SFlag::S_IFBLK => Kind::BlockDevice,
        SFlag::S_IFIFO => Kind::Fifo,
        _ => return Ok(None),
    };
    Ok(Some(Entry {
        kind,
        target: match kind {
            Kind::Symlink => readlinkat(node, "")?.into_vec(),
            _ => Vec::new(),
        },
        mode: stat.st_mode & 0o7777,
        uid: stat.st_uid,
        gid: stat.st_gid,
        mtime: (stat.st_mtime, 0),
        device: (major(stat.st_rdev) as u32, minor(stat.st_rdev) as u32),
        ..Entry::file(path, 0)
    }))
}

/// Returns the extended attributes, except for those of overlayfs and of this host's security policy.
fn xattrs(file: &File) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    use xattr::FileExt;
    const LOCAL: [&[u8]; 3] = [b"trusted.overlay.", b"user.overlay.", b"security.selinux"];
    let mut all = Vec::new();
    for name in file.list_xattr()? {
        if !LOCAL
            .iter()
            .any(|prefix| name.as_bytes().starts_with(prefix))
            && let Some(value) = file.get_xattr(&name)?
        {
            all.push((name.into_vec(), value));
        }
    }
    all.sort();
    Ok(all)
}

fn join(parent: &[u8], name: &[u8]) -> Vec<u8> {
    match parent {
        b"" => name.to_vec(),
        _ => [parent, name].join(&b'/'),
    }
}
