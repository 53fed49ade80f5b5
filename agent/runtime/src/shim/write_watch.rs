//! Notices a container's first write to some folders. Each container has mounts of its own, so a fanotify mark on them ignores
//! the writes of all others.

use crate::spec::WriteWatch;
use crate::written_folders::Folders;
use nix::NixPath;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::path::Path;

/// Returns a descriptor that is readable once the container of `pid` has written, or `None` if that can't be watched. Call it
/// before the container's program runs.
pub(super) fn begin(watch: &WriteWatch, pid: i32) -> Option<OwnedFd> {
    // The marker is missing if this is a second attempt.
    let _ = std::fs::remove_file(&watch.marker);
    let points = Folders::new(&watch.sources).ok()?.mount_points(pid).ok()?;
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
pub(super) fn has_written(events: &OwnedFd) -> bool {
    poll(
        &mut [PollFd::new(events.as_fd(), PollFlags::POLLIN)],
        PollTimeout::ZERO,
    ) != Ok(0)
}
