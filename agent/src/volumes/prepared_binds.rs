//! Binds that this node mounts for a container before its start, because the runtime can't: a path inside a volume, which the
//! container could replace by a link meanwhile, binds whose propagation differs from the others', and another container's
//! `/dev/shm`.
//!
//! They are in a directory of their own. A directory that is removed with all its content must never contain them.

use super::in_root::proc_path;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};

/// Relation between the mounts below a bind on the node and those in the container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Propagation {
    /// New mounts appear on neither side.
    Private,
    /// New mounts on the node also appear in the container.
    Slave,
    /// New mounts on either side also appear on the other.
    Shared,
}

impl Propagation {
    /// Reads the name, which may begin with `r`: all binds include the mounts below them.
    pub fn parse(name: &str) -> Option<Self> {
        match name {
            "private" | "rprivate" => Some(Self::Private),
            "slave" | "rslave" => Some(Self::Slave),
            "shared" | "rshared" => Some(Self::Shared),
            _ => None,
        }
    }

    fn flag(self) -> MsFlags {
        match self {
            Self::Private => MsFlags::MS_PRIVATE,
            Self::Slave => MsFlags::MS_SLAVE,
            Self::Shared => MsFlags::MS_SHARED,
        }
    }
}

/// Binds `source` to the new path `dir/number`, and returns that path.
pub(super) fn create(
    dir: &Path,
    number: usize,
    source: &impl AsFd,
    propagation: Propagation,
) -> io::Result<PathBuf> {
    let (source, target) = (proc_path(source), dir.join(number.to_string()));
    fs::create_dir_all(dir)?;
    match fs::metadata(&source)?.is_dir() {
        true => fs::create_dir(&target)?,
        false => drop(File::create_new(&target)?),
    }
    let bind = MsFlags::MS_BIND | MsFlags::MS_REC;
    mount(Some(&source), &target, None::<&str>, bind, None::<&str>)?;
    let flags = propagation.flag() | MsFlags::MS_REC;
    mount(None::<&str>, &target, None::<&str>, flags, None::<&str>)?;
    Ok(target)
}

/// Binds `/dev/shm` of the container with the process `pid` to the new path `dir/shm`, and returns that path.
pub(super) fn share_memory(dir: &Path, pid: i32) -> io::Result<PathBuf> {
    const OPEN_TREE_CLONE: libc::c_int = 1;
    const MOVE_MOUNT_F_EMPTY_PATH: libc::c_int = 4;
    const MOVE_MOUNT_T_EMPTY_PATH: libc::c_int = 0x40;
    let namespace = File::open(format!("/proc/{pid}/ns/mnt"))?;
    // The kernel copies only mounts of the caller's own namespace, so a thread enters the container's.
    let copy = move || -> io::Result<OwnedFd> {
        unshare(CloneFlags::CLONE_FS)?;
        setns(namespace, CloneFlags::CLONE_NEWNS)?;
        let flags = OPEN_TREE_CLONE | libc::O_CLOEXEC | libc::AT_SYMLINK_NOFOLLOW;
        // SAFETY: takes a string with its end, and returns a new descriptor or an error.
        let fd = unsafe {
            libc::syscall(
                libc::SYS_open_tree,
                libc::AT_FDCWD,
                c"/dev/shm".as_ptr(),
                flags,
            )
        };
        let fd = RawFd::try_from(Errno::result(fd)?).map_err(io::Error::other)?;
        // SAFETY: the kernel has just created the descriptor.
        Ok(unsafe { OwnedFd::from_raw_fd(fd) })
    };
    let joined = std::thread::Builder::new().spawn(copy)?.join();
    let copy = joined.map_err(|_| io::Error::other("the thread panicked"))??;
    let target = dir.join("shm");
    fs::create_dir_all(&target)?;
    let point = File::open(&target)?;
    let flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH;
    let (from, to, empty) = (copy.as_raw_fd(), point.as_raw_fd(), c"".as_ptr());
    // SAFETY: takes two open descriptors, and strings with their ends.
    Errno::result(unsafe { libc::syscall(libc::SYS_move_mount, from, empty, to, empty, flags) })?;
    Ok(target)
}

/// Unmounts and removes all binds in `dir`. Succeeds if there are none.
pub(super) fn remove(dir: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    for entry in entries {
        let path = entry?.path();
        match umount2(&path, MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW) {
            // EINVAL: nothing is mounted, for example after a reboot.
            Ok(()) | Err(Errno::EINVAL) => {}
            Err(errno) => return Err(errno.into()),
        }
        // Neither call removes content, should anything still be mounted.
        match fs::symlink_metadata(&path)?.is_dir() {
            true => fs::remove_dir(&path)?,
            false => remove_empty_file(&path)?,
        }
    }
    fs::remove_dir(dir)
}

/// Removes a mount point. A file with content is somebody's data.
fn remove_empty_file(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path)?.len() {
        0 => fs::remove_file(path),
        _ => Err(io::Error::other("a file is still mounted there")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_leaves_the_source_alone() {
        assert!(
            nix::unistd::geteuid().is_root(),
            "this test mounts: run it as root"
        );
        let place = tempfile::tempdir().unwrap();
        let (data, binds) = (place.path().join("data"), place.path().join("binds/task"));
        fs::create_dir(&data).unwrap();
        fs::write(data.join("file"), "mine").unwrap();
        let directory = File::open(&data).unwrap();
        let file = File::open(data.join("file")).unwrap();
        let bound = create(&binds, 0, &directory, Propagation::Private).unwrap();
        assert_eq!(fs::read_to_string(bound.join("file")).unwrap(), "mine");
        let bound = create(&binds, 1, &file, Propagation::Slave).unwrap();
        assert_eq!(fs::read_to_string(bound).unwrap(), "mine");
        remove(&binds).unwrap();
        remove(&binds).unwrap();
        assert!(!binds.exists());
        assert_eq!(fs::read_to_string(data.join("file")).unwrap(), "mine");
    }
}
