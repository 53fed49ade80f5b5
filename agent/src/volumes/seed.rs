//! Initial content of new volumes: a copy of the files that the image has at the mount's target, as in Docker. A database
//! image, for example, provides its data directory with the right owner and mode.

use super::in_root;
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::time::TimeSpec;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use support::atomic_file;

/// Up to this number, files and directories are synced singly, which doesn't wait for the data of other volumes.
const SINGLE_SYNCS_MAX: usize = 64;

/// Returns the image's directory at `target`, if there is one. Links are followed as in the container.
pub(crate) fn find_seed(rootfs: &Path, target: &str) -> Option<PathBuf> {
    let path_in = |path| in_root::path_of(&in_root::resolve(rootfs, path).ok()?).ok();
    let path = path_in(target)?;
    (path.is_dir() && Some(&path) != path_in("/").as_ref()).then_some(path)
}

/// Returns true if a directory has no entries.
pub(crate) fn is_empty(dir: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(dir)?.next().is_none())
}

/// Copies the content of a directory with owners, modes, times, extended attributes and hard links. Skips sockets, which
/// work only for the program that has made them. Returns once the copy is on disk.
pub(super) fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    let mut copy = Copy::default();
    copy.dir(from, to)?;
    if copy.unsynced.len() > SINGLE_SYNCS_MAX {
        return Ok(nix::unistd::syncfs(File::open(to)?)?);
    }
    copy.unsynced.iter().try_for_each(atomic_file::sync)
}

/// Copies the entries that the directory `to` lacks, at any depth, and follows no link. No container may use either directory.
///
/// Hidden files are left out: Sprockets would find two manifests, and could choose the old one.
pub(crate) fn add_missing(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        let target = to.join(entry.file_name());
        match fs::symlink_metadata(&target) {
            Ok(present) if present.is_dir() && entry.file_type()?.is_dir() => {
                add_missing(&entry.path(), &target)?
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Copy::default().entry(&entry.path(), &target)?
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Moves the content and the attributes of a directory to another one of the same mount, and waits until that is on disk.
pub(super) fn move_content(from: &Path, to: &Path) -> io::Result<()> {
    let meta = fs::symlink_metadata(from)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        fs::rename(entry.path(), to.join(entry.file_name()))?;
    }
    copy_attributes(from, to, &meta)?;
    atomic_file::sync(&File::open(to)?)
}

#[derive(Default)]
struct Copy {
    /// Copies of files with several names, by device and inode of the original.
    links: BTreeMap<(u64, u64), PathBuf>,
    /// The first files and directories of the copy.
    unsynced: Vec<File>,
}

impl Copy {
    fn sync_later(&mut self, path: &Path) -> io::Result<()> {
        if self.unsynced.len() <= SINGLE_SYNCS_MAX {
            self.unsynced.push(File::open(path)?);
        }
        Ok(())
    }

    fn dir(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            self.entry(&entry.path(), &to.join(entry.file_name()))?;
        }
        self.sync_later(to)?;
        copy_attributes(from, to, &fs::symlink_metadata(from)?)
    }

    fn entry(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let meta = fs::symlink_metadata(from)?;
        let kind = meta.file_type();
        if kind.is_dir() {
            fs::create_dir(to)?;
            return self.dir(from, to);
        }
        if kind.is_socket() {
            return Ok(());
        }
        if meta.nlink() > 1 {
            let id = (meta.dev(), meta.ino());
            if let Some(copy) = self.links.get(&id) {
                return fs::hard_link(copy, to);
            }
            self.links.insert(id, to.to_owned());
        }
        if kind.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
        } else if kind.is_file() {
            fs::copy(from, to)?;
            self.sync_later(to)?;
        } else {
            let kind = SFlag::from_bits_truncate(meta.mode() & SFlag::S_IFMT.bits());
            mknod(to, kind, Mode::S_IRUSR, meta.rdev())?;
        }
        copy_attributes(from, to, &meta)
    }
}

/// Copies owner, extended attributes, mode and times, in this order: each step may reset what the later ones set.
fn copy_attributes(from: &Path, to: &Path, meta: &fs::Metadata) -> io::Result<()> {
    lchown(to, Some(meta.uid()), Some(meta.gid()))?;
    let names = supported(xattr::list(from))?;
    // The volume has its own SELinux label.
    for name in names
        .into_iter()
        .flatten()
        .filter(|name| name != "security.selinux")
    {
        if let Some(value) = xattr::get(from, &name)? {
            supported(xattr::set(to, &name, &value))?;
        }
    }
    if !meta.is_symlink() {
        fs::set_permissions(to, fs::Permissions::from_mode(meta.mode() & 0o7777))?;
    }
    let accessed = TimeSpec::new(meta.atime(), meta.atime_nsec());
    let modified = TimeSpec::new(meta.mtime(), meta.mtime_nsec());
    let no_follow = UtimensatFlags::NoFollowSymlink;
    Ok(utimensat(
        nix::fcntl::AT_FDCWD,
        to,
        &accessed,
        &modified,
        no_follow,
    )?)
}

/// Returns `None` if the file system has no extended attributes.
fn supported<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_in_the_image_are_followed_as_in_the_container() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        fs::create_dir_all(root.join("run/redis")).unwrap();
        fs::create_dir(root.join("var")).unwrap();
        symlink("/run", root.join("var/run")).unwrap();
        symlink("/etc", root.join("data")).unwrap();
        let seed = |target| find_seed(&root, target);
        assert_eq!(seed("/var/run/redis/"), Some(root.join("run/redis")));
        // The image has no /etc. This node's must not be used.
        assert_eq!(seed("/data"), None);
        assert_eq!(seed("/data/../.."), None);
        assert_eq!(seed("/"), None);
    }

    #[test]
    fn a_copy_keeps_all_attributes() {
        assert!(
            nix::unistd::geteuid().is_root(),
            "this test changes owners: run it as root"
        );
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        fs::create_dir_all(from.join("sub")).unwrap();
        fs::create_dir(&to).unwrap();
        let file = from.join("sub/file");
        fs::write(&file, "content").unwrap();
        fs::hard_link(&file, from.join("again")).unwrap();
        symlink("sub/file", from.join("link")).unwrap();
        mknod(&from.join("fifo"), SFlag::S_IFIFO, Mode::S_IRWXU, 0).unwrap();
        lchown(&file, Some(12), Some(34)).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o4750)).unwrap();
        xattr::set(&file, "trusted.test", b"value").unwrap();
        let old = TimeSpec::new(1_000_000_000, 5);
        for path in [&file, &from.join("link"), &from.join("sub")] {
            let no_follow = UtimensatFlags::NoFollowSymlink;
            utimensat(nix::fcntl::AT_FDCWD, path, &old, &old, no_follow).unwrap();
        }
        fs::set_permissions(&from, fs::Permissions::from_mode(0o1700)).unwrap();
        copy_dir(&from, &to).unwrap();

        let meta = |path: &str| fs::symlink_metadata(to.join(path)).unwrap();
        let copy = meta("sub/file");
        assert_eq!((copy.uid(), copy.gid()), (12, 34));
        assert_eq!(copy.mode() & 0o7777, 0o4750);
        assert_eq!((copy.mtime(), copy.mtime_nsec()), (1_000_000_000, 5));
        assert_eq!(
            (meta("link").mtime(), meta("sub").mtime()),
            (1_000_000_000, 1_000_000_000)
        );
        assert_eq!(meta("again").ino(), copy.ino());
        assert_eq!(
            xattr::get(to.join("sub/file"), "trusted.test").unwrap(),
            Some(b"value".to_vec())
        );
        assert!(meta("fifo").file_type().is_fifo());
        assert_eq!(fs::metadata(&to).unwrap().mode() & 0o7777, 0o1700);
        assert_eq!(fs::read_to_string(to.join("link")).unwrap(), "content");
    }
}
