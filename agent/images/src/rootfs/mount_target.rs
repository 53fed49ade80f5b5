//! Creates folders and files in a container's root file system, on which other file systems are mounted.
//!
//! Links are followed as a process in the container follows them, so they can't lead out of the root. The missing target
//! of a link is created: images have links such as `/etc/resolv.conf` whose target only exists on a running system.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open, openat, readlinkat};
use nix::sys::stat::{Mode, SFlag, fchmod, mkdirat};
use nix::unistd::{Gid, Uid, UnlinkatFlags, fchown, symlinkat, unlinkat};

use crate::error::{Error, Result};
use crate::root_dir::{file_type, open_dir_at, stat_at};

/// Maximum number of links in one path, as in the kernel.
const LINKS_MAX: usize = 40;

/// Kind of a mount's target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TargetKind {
    /// A folder.
    Dir,
    /// A regular file.
    File,
}

/// Creates the folder `path` inside `rootfs`, with its parents, owned by root and with mode 0755.
pub fn create_dir_in(rootfs: &Path, path: &Path) -> Result<()> {
    create_mount_target(rootfs, path, TargetKind::Dir, &|_| false)
}

/// Creates the target of a mount inside `rootfs`, with its parents, if it doesn't exist.
///
/// `is_covered` returns true for folders on which another file system will be mounted. Nothing is created there, because
/// it would be hidden. A link that leads there is replaced by the target itself.
pub fn create_mount_target(
    rootfs: &Path,
    path: &Path,
    kind: TargetKind,
    is_covered: &dyn Fn(&Path) -> bool,
) -> Result<()> {
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let root = open(rootfs, flags, Mode::empty()).map_err(Error::os("open", rootfs))?;
    let shown = rootfs.join(path.strip_prefix("/").unwrap_or(path));
    let created = Walk::new(root, path).run(kind, is_covered);
    created.map_err(|errno| match (errno, kind) {
        (Errno::EISDIR, _) => Error::io("mount a file on", &shown)(errno.into()),
        (Errno::ENOTDIR, TargetKind::Dir) => Error::io("mount a folder on", &shown)(errno.into()),
        _ => Error::os("create", &shown)(errno),
    })
}

/// Creates the link `/etc/mtab`, at which older programs read the mounts, unless the image has that file, or its `/etc` is a link.
pub fn create_mtab(rootfs: &Path) -> Result<()> {
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let root = open(rootfs, flags, Mode::empty()).map_err(Error::os("open", rootfs))?;
    if matches!(stat_at(&root, b"etc"), Ok(None)) {
        create_dir_in(rootfs, Path::new("/etc"))?;
    }
    let created = open_dir_at(&root, b"etc").and_then(|etc| symlinkat("/proc/mounts", etc, "mtab"));
    match created {
        Ok(()) | Err(Errno::EEXIST | Errno::ENOTDIR | Errno::ELOOP) => Ok(()),
        Err(errno) => Err(Error::os("create", &rootfs.join("etc/mtab"))(errno)),
    }
}

/// Walk along a path.
struct Walk {
    /// Open folders from the root to the current one.
    dirs: Vec<OwnedFd>,
    /// Path of the current folder, without links.
    at: PathBuf,
    /// Components that are left.
    rest: VecDeque<Vec<u8>>,
    links: usize,
    /// Folder and name of the last link that stands for the whole rest of the path.
    last_link: Option<(OwnedFd, Vec<u8>)>,
}

impl Walk {
    fn new(root: OwnedFd, path: &Path) -> Self {
        Self {
            dirs: vec![root],
            at: PathBuf::from("/"),
            rest: components(path.as_os_str().as_bytes()),
            links: 0,
            last_link: None,
        }
    }

    fn run(mut self, kind: TargetKind, is_covered: &dyn Fn(&Path) -> bool) -> nix::Result<()> {
        while let Some(name) = self.rest.pop_front() {
            if name == b".." {
                if self.dirs.len() > 1 {
                    self.dirs.pop();
                    self.at.pop();
                }
                continue;
            }
            let dir = self.dirs.last().ok_or(Errno::ENOENT)?;
            let is_file = self.rest.is_empty() && kind == TargetKind::File;
            let found = stat_at(dir, &name)?.map(|stat| file_type(&stat));
            match found {
                Some(SFlag::S_IFLNK) => {
                    self.follow(name)?;
                    continue;
                }
                Some(SFlag::S_IFDIR) if is_file => return Err(Errno::EISDIR),
                Some(SFlag::S_IFDIR) => {}
                Some(_) if is_file => return Ok(()),
                Some(_) => return Err(Errno::ENOTDIR),
                None if is_file => return create_file(dir, &name),
                None => create_dir(dir, &name)?,
            }
            self.at.push(OsStr::from_bytes(&name));
            if is_covered(&self.at) {
                return match self.last_link {
                    Some((dir, name)) => replace_link(&dir, &name, kind),
                    None => Ok(()),
                };
            }
            let next = open_dir_at(dir, &name)?;
            self.dirs.push(next);
        }
        match kind {
            TargetKind::Dir => Ok(()),
            TargetKind::File => Err(Errno::EISDIR),
        }
    }

    fn follow(&mut self, name: Vec<u8>) -> nix::Result<()> {
        self.links += 1;
        if self.links > LINKS_MAX {
            return Err(Errno::ELOOP);
        }
        let dir = self.dirs.last().ok_or(Errno::ENOENT)?;
        let target = readlinkat(dir, OsStr::from_bytes(&name))?.into_vec();
        if self.rest.is_empty() {
            let dir = dir.try_clone().map_err(|_| Errno::EMFILE)?;
            self.last_link = Some((dir, name));
        }
        if target.first() == Some(&b'/') {
            self.dirs.truncate(1);
            self.at = PathBuf::from("/");
        }
        let mut rest = components(&target);
        rest.append(&mut self.rest);
        self.rest = rest;
        Ok(())
    }
}

fn components(path: &[u8]) -> VecDeque<Vec<u8>> {
    let parts = path.split(|byte| *byte == b'/');
    parts
        .filter(|part| !matches!(*part, b"" | b"."))
        .map(<[u8]>::to_vec)
        .collect()
}

fn replace_link(dir: &OwnedFd, name: &[u8], kind: TargetKind) -> nix::Result<()> {
    unlinkat(dir, OsStr::from_bytes(name), UnlinkatFlags::NoRemoveDir)?;
    match kind {
        TargetKind::Dir => create_dir(dir, name),
        TargetKind::File => create_file(dir, name),
    }
}

fn create_dir(parent: &OwnedFd, name: &[u8]) -> nix::Result<()> {
    mkdirat(parent, OsStr::from_bytes(name), Mode::S_IRWXU)?;
    set_attributes(open_dir_at(parent, name)?, 0o755)
}

fn create_file(parent: &OwnedFd, name: &[u8]) -> nix::Result<()> {
    let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
    let file = openat(parent, OsStr::from_bytes(name), flags, Mode::S_IRUSR)?;
    set_attributes(file, 0o644)
}

fn set_attributes(file: impl AsFd, mode: libc::mode_t) -> nix::Result<()> {
    fchown(&file, Some(Uid::from_raw(0)), Some(Gid::from_raw(0)))?;
    fchmod(&file, Mode::from_bits_truncate(mode))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    fn file(root: &Path, path: &str) -> Result<()> {
        create_mount_target(root, Path::new(path), TargetKind::File, &|at| {
            at == Path::new("/run")
        })
    }

    #[test]
    fn mtab_is_created_only_in_the_containers_own_folder() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("root");
        let outside = dir.path().join("outside");
        fs::create_dir(&root).unwrap();
        fs::create_dir(&outside).unwrap();
        std::os::unix::fs::symlink(&outside, root.join("etc")).unwrap();
        create_mtab(&root).unwrap();
        assert!(!outside.join("mtab").is_symlink());

        fs::remove_file(root.join("etc")).unwrap();
        fs::create_dir(root.join("etc")).unwrap();
        create_mtab(&root).unwrap();
        let target = fs::read_link(root.join("etc/mtab")).unwrap();
        assert_eq!(target, Path::new("/proc/mounts"));
    }

    #[test]
    fn the_missing_targets_of_links_are_created_inside_the_root() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path().join("root");
        fs::create_dir_all(root.join("etc")).unwrap();
        fs::write(root.join("etc/hosts"), "kept").unwrap();
        symlink("/usr/share/zone/UTC", root.join("etc/localtime")).unwrap();
        symlink("../../../../outside", root.join("etc/up")).unwrap();
        symlink("up", root.join("etc/twice")).unwrap();
        file(&root, "/etc/hosts").unwrap();
        assert_eq!(fs::read_to_string(root.join("etc/hosts")).unwrap(), "kept");
        file(&root, "/etc/localtime").unwrap();
        assert!(root.join("usr/share/zone/UTC").is_file());
        file(&root, "/etc/twice").unwrap();
        assert!(root.join("outside").is_file());
        create_dir_in(&root, Path::new("/a/b/../c")).unwrap();
        assert!(root.join("a/c").is_dir());
        create_dir_in(&root, Path::new("/../x")).unwrap();
        assert!(root.join("x").is_dir());
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_link_into_another_mount_is_replaced() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        fs::create_dir(root.join("etc")).unwrap();
        symlink("../run/resolve/stub", root.join("etc/resolv.conf")).unwrap();
        file(root, "/etc/resolv.conf").unwrap();
        let replaced = fs::symlink_metadata(root.join("etc/resolv.conf")).unwrap();
        assert!(replaced.is_file());
        // Without a link, the target is created in the other mount.
        file(root, "/run/secrets/key").unwrap();
        assert!(!root.join("run/secrets").exists());
    }

    #[test]
    fn a_target_of_the_wrong_kind_and_a_circle_of_links_are_refused() {
        let temp = tempfile::tempdir().unwrap();
        let root = temp.path();
        fs::create_dir(root.join("dir")).unwrap();
        fs::write(root.join("file"), "").unwrap();
        symlink("b", root.join("a")).unwrap();
        symlink("a", root.join("b")).unwrap();
        let text = |result: Result<()>| result.unwrap_err().full();
        let refused = text(file(root, "/dir"));
        assert!(refused.contains("mount a file on"), "{refused}");
        let refused = text(create_dir_in(root, Path::new("/file")));
        assert!(refused.contains("mount a folder on"), "{refused}");
        let refused = text(file(root, "/a"));
        assert!(
            refused.contains("Too many levels of symbolic links"),
            "{refused}"
        );
    }
}
