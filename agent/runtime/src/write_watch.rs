//! Notices a container's first write to some folders or files. Each container has mounts of its own, so a fanotify mark on them ignores
//! the writes of all others.

use crate::client::Runtime;
use crate::spec::WriteWatch;
use crate::written_folders::Folders;
use nix::NixPath;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Watch over the writes of a running container to one file of the node.
#[derive(Debug)]
pub struct FileWrites(AsyncFd<OwnedFd>);

impl Runtime {
    /// Begins to watch a container's writes to a file that it mounts. Returns `None` if the container has ended, or if the kernel
    /// or the file system doesn't allow that.
    #[must_use]
    pub fn watch_writes(&self, id: &str, file: &Path) -> Option<FileWrites> {
        let pid = self.running(id).ok()?.init.pid;
        let events = open(&[file.to_owned()], pid)?;
        // SAFETY: the `AsyncFd` owns the descriptor, which so stays open and the same until it is dropped.
        let registered = unsafe { AsyncFd::register_with_interest(events, Interest::READABLE) };
        registered.ok().map(FileWrites)
    }
}

impl FileWrites {
    /// Waits until [`Self::has_any`] is true.
    pub async fn wait(&self) {
        let _ = self.0.readable().await;
    }

    /// Returns true if the container has written to the file, or has closed it after opening it for writing.
    #[must_use]
    pub fn has_any(&self) -> bool {
        has_written(self.0.get_ref())
    }
}

/// Begins the watch of a shim, like [`open`]. Call it before the container's program runs.
pub(crate) fn begin(watch: &WriteWatch, pid: i32) -> Option<OwnedFd> {
    // The marker is missing if this is a second attempt.
    let _ = std::fs::remove_file(&watch.marker);
    open(&watch.sources, pid)
}

/// Returns a descriptor that is readable once the container of `pid` has written, or `None` if that can't be watched.
fn open(sources: &[PathBuf], pid: i32) -> Option<OwnedFd> {
    let points = Folders::new(sources).ok()?.mount_points(pid).ok()?;
    // SAFETY: the call takes only flags.
    let fd = Errno::result(unsafe { libc::fanotify_init(libc::FAN_CLOEXEC, 0) }).ok()?;
    // SAFETY: the descriptor is new, and has no other owner.
    let events = unsafe { OwnedFd::from_raw_fd(fd) };
    for point in &points {
        let path = Path::new(&format!("/proc/{pid}/root")).join(point.strip_prefix("/").ok()?);
        let flags = libc::FAN_MARK_ADD | libc::FAN_MARK_MOUNT;
        // A write to a mapped file shows only when the file is closed.
        let mask = libc::FAN_MODIFY | libc::FAN_CLOSE_WRITE;
        // SAFETY: the descriptor is open, and the path ends with a null byte.
        let marked = path.with_nix_path(|path| unsafe {
            libc::fanotify_mark(
                events.as_raw_fd(),
                flags,
                mask,
                libc::AT_FDCWD,
                path.as_ptr(),
            )
        });
        marked.and_then(Errno::result).ok()?;
    }
    (!points.is_empty()).then_some(events)
}

/// Returns true if the container has written, or after an error.
pub(crate) fn has_written(events: &OwnedFd) -> bool {
    poll(
        &mut [PollFd::new(events.as_fd(), PollFlags::POLLIN)],
        PollTimeout::ZERO,
    ) != Ok(0)
}
