//! Copies files from and to a container as tar archives.

use crate::record::Record;
use crate::{Error, Result, chroot};
use agent::shared::BindMount;
use nix::sys::stat::{Mode, SFlag, major, makedev, minor, mknod};
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, lchown};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use tar::{Builder, EntryType, Header};

/// The files of a container, as its processes see them. All methods block.
pub struct FileView {
    pub(super) record: Arc<Record>,
    pub(super) rootfs: PathBuf,
    pub(super) mounts: Vec<BindMount>,
    pub(super) _user: Arc<()>,
    /// Its drop, which follows that of `_user`, unmounts the volumes of plugins.
    pub(super) _end: tokio::sync::oneshot::Sender<()>,
}

/// Properties of a file.
pub struct FileStat {
    /// Last part of the path.
    pub name: String,
    pub meta: Metadata,
    /// Absolute path to which a link leads.
    pub link_target: Option<PathBuf>,
}

impl FileView {
    /// Describes a file, without following a link at the end of the path.
    pub fn stat(&self, path: &str) -> Result<FileStat> {
        self.inside(path, || {
            let meta = fs::symlink_metadata(path)?;
            let link_target = fs::read_link(path).ok().map(|target| {
                fs::canonicalize(path)
                    .unwrap_or_else(|_| Path::new("/").join(path).with_file_name(target))
            });
            Ok(FileStat {
                name: last_part(path).to_owned(),
                meta,
                link_target,
            })
        })
    }

    /// Writes an archive of a file or folder. The names in it begin with the last part of the path.
    pub fn pack(&self, path: &str, to: &mut (dyn Write + Send)) -> Result<()> {
        self.inside(path, || pack(path, last_part(path), to))
    }

    /// Writes an archive of all files, with names that are relative to the root.
    pub fn export(&self, to: &mut (dyn Write + Send)) -> Result<()> {
        self.inside("/", || pack("/", "", to))
    }

    /// Unpacks an archive into an existing folder. The files belong to the container's user if `as_user` is true.
    pub fn unpack(&self, path: &str, from: &mut (dyn Read + Send), as_user: bool) -> Result<()> {
        let user = self.record.config.spec.user.as_deref().filter(|_| as_user);
        let user = user
            .map(|name| images::resolve_user(&self.rootfs, name))
            .transpose()?;
        if !self.inside(path, || fs::metadata(path))?.is_dir() {
            return Err(Error::Invalid(format!(
                "{path} in container {} is not a directory",
                self.record.name
            )));
        }
        self.inside(path, || unpack(Path::new(path), from, user.as_ref()))
    }

    fn inside<T: Send>(
        &self,
        path: &str,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> Result<T> {
        let name = &self.record.name;
        chroot::run(&self.rootfs, &self.mounts, work).map_err(|error| match error.kind() {
            ErrorKind::NotFound => Error::NotFound(format!(
                "Could not find the file {path} in container {name}"
            )),
            ErrorKind::ReadOnlyFilesystem => {
                Error::Invalid(format!("{path} in container {name} is read-only"))
            }
            ErrorKind::Other => Error::Invalid(format!("{path} in container {name}: {error}")),
            kind => Error::Failed(format!("{path} in container {name}: {error} ({kind})")),
        })
    }
}

/// Returns the last part of a path: `.` for `/a/.`, `a` for `/a/b/..`, and `/` for the root.
fn last_part(path: &str) -> &str {
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !part.is_empty()) {
        parts.pop_if(|last| *last == ".");
        match part {
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.pop().unwrap_or("/")
}

fn pack(path: &str, name: &str, to: &mut dyn Write) -> io::Result<()> {
    let mut archive = Builder::new(to);
    let mut hard_links = BTreeMap::new();
    let mut left = vec![(PathBuf::from(path), PathBuf::from(name))];
    while let Some((path, name)) = left.pop() {
        let added = path.symlink_metadata().and_then(|meta| {
            if meta.is_dir() {
                let mut names = fs::read_dir(&path)?
                    .map(|entry| Ok(entry?.file_name()))
                    .collect::<io::Result<Vec<_>>>()?;
                names.sort();
                left.extend(
                    names
                        .iter()
                        .rev()
                        .map(|child| (path.join(child), name.join(child))),
                );
            }
            append(&mut archive, &path, &name, &meta, &mut hard_links)
        });
        match added {
            // The container has removed the file meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            added => added?,
        }
    }
    archive.finish()
}

fn append(
    archive: &mut Builder<&mut dyn Write>,
    path: &Path,
    name: &Path,
    meta: &Metadata,
    hard_links: &mut BTreeMap<(u64, u64), PathBuf>,
) -> io::Result<()> {
    if meta.file_type().is_socket() || name.as_os_str().is_empty() {
        return Ok(());
    }
    let mut header = Header::new_gnu();
    header.set_metadata(meta);
    header.set_mode(meta.mode() & 0o7777);
    if meta.is_symlink() {
        return write_entry(
            archive,
            header,
            name,
            Some(&fs::read_link(path)?),
            io::empty(),
        );
    }
    if !meta.is_file() {
        header.set_device_major(major(meta.rdev()) as u32)?;
        header.set_device_minor(minor(meta.rdev()) as u32)?;
        let name = if meta.is_dir() { &name.join("") } else { name };
        return write_entry(archive, header, name, None, io::empty());
    }
    if let Some(first) = hard_links.get(&(meta.dev(), meta.ino())) {
        header.set_entry_type(EntryType::Link);
        header.set_size(0);
        return write_entry(archive, header, name, Some(first), io::empty());
    }
    let file = File::options()
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path)?;
    if meta.nlink() > 1 {
        hard_links.insert((meta.dev(), meta.ino()), name.to_owned());
    }
    // Exactly the announced length, even if the container changes the file.
    write_entry(
        archive,
        header,
        name,
        None,
        file.chain(io::repeat(0)).take(meta.len()),
    )
}

/// Writes an entry with exactly these names. The crate `tar` would drop a leading `./`, which clients rely on.
fn write_entry(
    archive: &mut Builder<&mut dyn Write>,
    mut header: Header,
    name: &Path,
    link: Option<&Path>,
    data: impl Read,
) -> io::Result<()> {
    let fields = header.as_old_mut();
    for (field, path, kind) in [
        (&mut fields.name, Some(name), EntryType::GNULongName),
        (&mut fields.linkname, link, EntryType::GNULongLink),
    ] {
        let text = path
            .map(|path| path.as_os_str().as_bytes())
            .unwrap_or_default();
        let len = text.len().min(field.len());
        field[..len].copy_from_slice(&text[..len]);
        if len < text.len() {
            let mut long = Header::new_gnu();
            long.set_entry_type(kind);
            long.set_size(text.len() as u64 + 1);
            archive.append_data(&mut long, "@LongLink", text.chain(&[0][..]))?;
        }
    }
    header.set_cksum();
    archive.append(&header, data)
}

fn unpack(folder: &Path, from: &mut dyn Read, owner: Option<&images::User>) -> io::Result<()> {
    // The targets of hard links are relative to it.
    nix::unistd::chdir(folder)?;
    let mut archive = tar::Archive::new(from);
    archive.set_preserve_permissions(true);
    archive.set_preserve_ownerships(true);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path: PathBuf = entry
            .path()?
            .components()
            .filter(|part| !matches!(part, Component::RootDir | Component::CurDir))
            .collect();
        if path.components().any(|part| part == Component::ParentDir) {
            return Err(io::Error::other(format!(
                "{} in the archive leads out of the directory",
                path.display()
            )));
        }
        let Some(parent) = path.parent() else {
            continue;
        };
        fs::create_dir_all(parent)?;
        let kind = entry.header().entry_type();
        if kind.is_pax_global_extensions() || (kind.is_dir() && path.is_symlink() && path.is_dir())
        {
            continue;
        }
        if kind.is_hard_link() {
            // If the file stays, linking reports it.
            let _ = fs::remove_file(&path);
        }
        entry.unpack(&path)?;
        make_special(&path, entry.header())?;
        if let Some(owner) = owner {
            let meta = path.symlink_metadata()?;
            lchown(&path, Some(owner.uid), Some(owner.gid))?;
            if meta.is_file() {
                // A change of the owner clears the set-uid bit.
                fs::set_permissions(&path, meta.permissions())?;
            }
        }
    }
    // The client fails if the connection closes while it still sends the archive's padding.
    io::copy(archive.into_inner(), &mut io::sink()).map(drop)
}

/// Replaces the regular file that the crate `tar` creates for a device or a pipe.
fn make_special(path: &Path, header: &Header) -> io::Result<()> {
    let device = || {
        io::Result::Ok(makedev(
            header.device_major()?.unwrap_or(0).into(),
            header.device_minor()?.unwrap_or(0).into(),
        ))
    };
    let (kind, device) = match header.entry_type() {
        EntryType::Fifo => (SFlag::S_IFIFO, 0),
        EntryType::Char => (SFlag::S_IFCHR, device()?),
        EntryType::Block => (SFlag::S_IFBLK, device()?),
        _ => return Ok(()),
    };
    let meta = path.symlink_metadata()?;
    fs::remove_file(path)?;
    mknod(path, kind, Mode::empty(), device)?;
    lchown(path, Some(meta.uid()), Some(meta.gid()))?;
    fs::set_permissions(path, meta.permissions())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_in_an_archive_begin_with_the_last_part_of_its_path() {
        let paths = ["/", "//", "/..", "/a/./..", "/a/b/..", "a/", "/a/.", "/./a"];
        assert_eq!(
            paths.map(last_part),
            ["/", "/", "/", "/", "a", "a", ".", "a"]
        );
    }
}
