//! Copies files from and to a container as tar archives.

use crate::record::Record;
use crate::{Error, Result, chroot};
use agent::shared::BindMount;
use images::tar_reader::{self, Entry, Kind, Limits, Rules, TarError, TarReader};
use nix::fcntl::AT_FDCWD;
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, major, makedev, minor, mknod, utimensat};
use nix::sys::time::TimeSpec;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{
    FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown, symlink,
};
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
    let mut reader =
        TarReader::new(from, Rules::Plain, Limits::default()).writing_to(Path::new("."));
    loop {
        let entry = match reader.next_entry() {
            Ok(Some(entry)) => entry,
            Ok(None) => break,
            Err(TarError::Fault(fault)) => return Err(io::Error::other(fault)),
            Err(TarError::Read(error)) => return Err(error),
        };
        let path = relative(&entry.path)?;
        let Some(parent) = path.parent() else {
            continue;
        };
        fs::create_dir_all(parent)?;
        if entry.kind == Kind::Directory && path.is_symlink() && path.is_dir() {
            continue;
        }
        create(&path, &entry, &mut reader).map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {error}", path.display()))
        })?;
        if entry.kind == Kind::HardLink {
            continue;
        }
        let (uid, gid) = owner.map_or((entry.uid, entry.gid), |it| (it.uid, it.gid));
        // A change of the owner clears the set-uid bit, so it comes first.
        lchown(&path, Some(uid), Some(gid))?;
        if entry.kind != Kind::Symlink {
            fs::set_permissions(&path, Permissions::from_mode(entry.mode))?;
        }
        let time = TimeSpec::new(entry.mtime.0, entry.mtime.1.into());
        utimensat(
            AT_FDCWD,
            &path,
            &time,
            &time,
            UtimensatFlags::NoFollowSymlink,
        )?;
    }
    // The client fails if the connection closes while it still sends the archive's padding.
    io::copy(reader.into_inner(), &mut io::sink()).map(drop)
}

/// Returns a path of an archive, relative to the folder that receives it.
fn relative(path: &[u8]) -> io::Result<PathBuf> {
    let parts = Path::new(OsStr::from_bytes(path)).components();
    let path: PathBuf = parts
        .filter(|part| !matches!(part, Component::RootDir | Component::CurDir))
        .collect();
    match path.components().any(|part| part == Component::ParentDir) {
        true => Err(io::Error::other(format!(
            "{} in the archive leads out of the directory",
            path.display()
        ))),
        false => Ok(path),
    }
}

/// Creates the file of an entry. It replaces any other but a folder.
fn create(path: &Path, entry: &Entry, data: &mut TarReader<impl Read>) -> io::Result<()> {
    let target = OsStr::from_bytes(&entry.target);
    let special = |kind| {
        let device = makedev(entry.device.0.into(), entry.device.1.into());
        Ok(mknod(path, kind, Mode::empty(), device)?)
    };
    if entry.kind != Kind::Directory {
        // If the file stays, its creation reports that.
        let _ = fs::remove_file(path);
    }
    match entry.kind {
        Kind::Directory if path.is_dir() => Ok(()),
        Kind::Directory => fs::create_dir(path),
        Kind::Symlink => symlink(target, path),
        Kind::HardLink => fs::hard_link(target, path),
        Kind::Fifo => special(SFlag::S_IFIFO),
        Kind::CharDevice => special(SFlag::S_IFCHR),
        Kind::BlockDevice => special(SFlag::S_IFBLK),
        Kind::File => {
            let file = File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)?;
            let map = data.take_sparse_map();
            tar_reader::write_content(data, map, file)
        }
    }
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
