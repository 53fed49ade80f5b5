//! The process that ends a freeze if the daemon doesn't: at the limit, when the daemon ends, and when a container's lease
//! expires. With cgroup v1, a frozen process survives even SIGKILL. The daemon kills the watchdog after its own thaw.

use crate::container_dir::{ContainerDir, START, StartRecord};
use crate::lease::boot_ms;
use crate::shim_protocol::StatusPipe;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::SigSet;
use nix::unistd::{getpid, setsid};
use std::ffi::OsString;
use std::io::stdin;
use std::os::fd::AsFd;
use std::path::Path;

const CHECK_INTERVAL_MS: u8 = 100;

/// `limit` is the time in milliseconds after which the marked containers below `run_dir` are thawed.
pub(super) fn main(run_dir: &Path, limit: Option<OsString>) -> i32 {
    let status = StatusPipe::take();
    let limit_ms = limit.and_then(|text| text.to_str()?.parse::<u64>().ok());
    // Signals to the daemon's process group or to all its processes must not end this one.
    let is_detached = setsid().is_ok() && SigSet::all().thread_set_mask().is_ok();
    let (Some(limit_ms), Ok(start), true) = (limit_ms, boot_ms(), is_detached) else {
        return 1;
    };
    status.ok(getpid().as_raw());
    let input = stdin();
    // Continues after the limit: a daemon that was stopped may freeze late.
    loop {
        let mut fds = [PollFd::new(input.as_fd(), PollFlags::POLLIN)];
        let has_daemon_ended = poll(&mut fds, CHECK_INTERVAL_MS).is_ok_and(|ready| ready > 0);
        let now = boot_ms().unwrap_or(u64::MAX);
        let is_over = now >= start.saturating_add(limit_ms);
        for dir in ContainerDir::marked_as_frozen(run_dir) {
            if has_daemon_ended {
                dir.thaw_if_marked();
            } else if is_over || has_lost_lease(&dir, now) {
                // The daemon may be between the mark and the freeze, and nothing thaws an unmarked container.
                dir.thaw_and_keep_mark();
            }
        }
        if has_daemon_ended {
            return 0;
        }
    }
}

fn has_lost_lease(dir: &ContainerDir, now: u64) -> bool {
    let start = dir.read::<StartRecord>(START).ok().flatten();
    let terms = start.and_then(|start| start.spec.lease);
    // Read before the time that it is compared with: a renewal in the future is void.
    let renewed = dir.lease_renewed();
    terms.is_some_and(|terms| !terms.is_valid(renewed, boot_ms().unwrap_or(now)))
}
