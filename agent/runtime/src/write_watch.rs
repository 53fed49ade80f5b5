//! Notices a container's first write to some folders or files. Each container has mounts of its own, so a fanotify mark on them ignores
//! the writes of all others. A mark on a file that ignores those mounts notices only the writes of others.

use crate::client::Runtime;
use crate::spec::WriteWatch;
use crate::written_folders::Folders;
use nix::NixPath;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Watch over the writes to one file of the node, either by a running container or by all other programs.
#[derive(Debug)]
pub struct FileWrites(AsyncFd<OwnedFd>);

impl Runtime {
    /// Begins to watch a container's writes to a file that it mounts. Returns `None` if the container has ended, or if the kernel
    /// or the file system doesn't allow that.
    #[must_use]
    pub fn watch_writes(&self, id: &str, file: &Path) -> Option<FileWrites> {
        let pid = self.running(id).ok()?.init.pid;
        FileWrites::new(open(&[file.to_owned()], pid)?)
    }

    /// Begins to watch the writes of all other programs to a file that a container mounts. Returns `None` like
    /// [`Self::watch_writes`]. The container's writes through mounts that it has made itself count as those of others.
    #[must_use]
    pub fn watch_foreign_writes(&self, id: &str, file: &Path) -> Option<FileWrites> {
        let pid = self.running(id).ok()?.init.pid;
        let ignore = libc::FAN_MARK_IGNORED_MASK | libc::FAN_MARK_IGNORED_SURV_MODIFY;
        let events = mark_mounts(&[file.to_owned()], pid, ignore, libc::FAN_MODIFY)?;
        mark(&events, file, 0, libc::FAN_MODIFY).ok()?;
        FileWrites::new(events)
    }
}

impl FileWrites {
    fn new(events: OwnedFd) -> Option<Self> {
        // SAFETY: the `AsyncFd` owns the descriptor, which so stays open and the same until it is dropped.
        let registered = unsafe { AsyncFd::register_with_interest(events, Interest::READABLE) };
        registered.ok().map(Self)
    }

    /// Waits until [`Self::has_any`] is true.
    pub async fn wait(&self) {
        while let Ok(mut ready) = self.0.readable().await
            && !self.has_any()
        {
            ready.clear_ready();
        }
    }

    /// Returns true if there was a write. For a container's own writes, closing the file after opening it for writing counts, too.
    #[must_use]
    pub fn has_any(&self) -> bool {
        has_written(self.0.get_ref())
    }

    /// Forgets the writes so far.
    pub fn clear(&self) {
        // A limit, because other programs may add events all the time. The kernel merges the events of one process.
        const EVENTS_MAX: usize = 1_024;
        for _ in 0..EVENTS_MAX {
            let mut event = MaybeUninit::<libc::fanotify_event_metadata>::uninit();
            let size = size_of_val(&event);
            // SAFETY: the descriptor is open, and the buffer has this size.
            let read = unsafe { libc::read(self.0.as_raw_fd(), event.as_mut_ptr().cast(), size) };
            if usize::try_from(read) != Ok(size) {
                return;
            }
            // SAFETY: the kernel has filled the whole event.
            let file = unsafe { event.assume_init() }.fd;
            if file >= 0 {
                // SAFETY: the kernel has opened this descriptor for the reader of the event.
                drop(unsafe { OwnedFd::from_raw_fd(file) });
            }
        }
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
    // A write to a mapped file shows only when the file is closed.
    mark_mounts(sources, pid, 0, libc::FAN_MODIFY | libc::FAN_CLOSE_WRITE)
}

/// Returns a new fanotify group with a mark on each mount through which the container of `pid` can write to `sources`.
fn mark_mounts(sources: &[PathBuf], pid: i32, flags: u32, mask: u64) -> Option<OwnedFd> {
    let points = Folders::new(sources).ok()?.mount_points(pid).ok()?;
    let group_flags = libc::FAN_CLOEXEC | libc::FAN_NONBLOCK;
    // SAFETY: the call takes only flags.
    let fd = unsafe { libc::fanotify_init(group_flags, libc::O_CLOEXEC.cast_unsigned()) };
    // SAFETY: the descriptor is new, and has no other owner.
    let events = unsafe { OwnedFd::from_raw_fd(Errno::result(fd).ok()?) };
    for point in &points {
        let path = Path::new(&format!("/proc/{pid}/root")).join(point.strip_prefix("/").ok()?);
        mark(&events, &path, libc::FAN_MARK_MOUNT | flags, mask).ok()?;
    }
    (!points.is_empty()).then_some(events)
}

fn mark(events: &OwnedFd, path: &Path, flags: u32, mask: u64) -> nix::Result<()> {
    // SAFETY: the descriptor is open, and the path ends with a null byte.
    let marked = path.with_nix_path(|path| unsafe {
        libc::fanotify_mark(
            events.as_raw_fd(),
            libc::FAN_MARK_ADD | flags,
            mask,
            libc::AT_FDCWD,
            path.as_ptr(),
        )
    })?;
    Errno::result(marked).map(drop)
}

/// Returns true if the container has written, or after an error.
pub(crate) fn has_written(events: &OwnedFd) -> bool {
    poll(
        &mut [PollFd::new(events.as_fd(), PollFlags::POLLIN)],
        PollTimeout::ZERO,
    ) != Ok(0)
}
