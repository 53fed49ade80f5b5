//! The parent of each additional process in a container. It adopts the orphans of that process, and ends after the last one.
//!
//! ```text
//! exec helper (on the node) ──► reaper (in the container) ──► program ──► its children
//! ```
//!
//! Without a reaper, orphans pass to the container's PID 1. Most programs leave them as zombies. PostgreSQL takes one that was
//! killed for a crash of its own: it ends all sessions, and empties its unlogged tables.
//!
//! The exec helper sends all signals, because the reaper may lack the right to.

use super::init_process::{close_inherited, drop_capabilities, set_name};
use super::process_setup::become_subreaper;
use crate::seccomp::SeccompFilter;
use nix::errno::Errno;
use nix::sys::signal::SigSet;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, close, dup2_stdin, fork, setsid, write};
use std::io;
use std::os::fd::BorrowedFd;

/// Makes this process a reaper. Its children must unblock all signals.
pub(super) fn prepare() -> io::Result<()> {
    become_subreaper()?;
    // Neither a closed pipe nor a `killall` in the container may end this process.
    SigSet::all().thread_set_mask()?;
    // Keeps the container's processes away from this copy of the shim.
    Ok(nix::sys::prctl::set_dumpable(false)?)
}

/// Starts the process that executes the program of an exec, and returns in it. The calling process becomes its reaper, and
/// ends with the program's exit code.
///
/// The exec helper receives up to two bytes on `reports`. The program's process sends the first, to which the kernel adds its
/// PID on the node. The second is the exit code of a program that has left processes behind.
pub(super) fn fork_program(
    reports: BorrowedFd<'_>,
    filter: Option<&SeccompFilter>,
) -> io::Result<()> {
    prepare()?;
    // SAFETY: this process has one thread.
    match unsafe { fork() }? {
        ForkResult::Child => {
            write(reports, &[0])?;
            setsid()?;
            Ok(SigSet::empty().thread_set_mask()?)
        }
        ForkResult::Parent { child } => {
            set_name(c"exec");
            // The daemon must see the end of the standard streams when the program closes them.
            dup2_stdin(reports)?;
            close(libc::STDOUT_FILENO)?;
            close(libc::STDERR_FILENO)?;
            close_inherited();
            if let Some(filter) = filter {
                filter.install()?;
            }
            drop_capabilities()?;
            let code = wait(child);
            if has_children() {
                // Fails if the helper was killed.
                let _ = write(io::stdin(), &[u8::try_from(code).unwrap_or(u8::MAX)]);
            }
            exit(code)
        }
    }
}

/// Waits for the program, and reaps its orphans meanwhile. Returns its exit code, or 128 + signal.
pub(super) fn wait(program: Pid) -> i32 {
    loop {
        let mut status = 0;
        // Not `nix`, which fails for a process that a real-time signal has killed.
        // SAFETY: the pointer is valid for the call.
        match Errno::result(unsafe { libc::waitpid(-1, &raw mut status, 0) }) {
            Ok(pid) if pid != program.as_raw() => {}
            Ok(_) if libc::WIFSIGNALED(status) => return 128 + libc::WTERMSIG(status),
            Ok(_) => return libc::WEXITSTATUS(status),
            Err(Errno::EINTR) => {}
            Err(_) => return 255,
        }
    }
}

/// Reaps the children that have ended, and returns true if others still run.
pub(super) fn has_children() -> bool {
    reap(Some(WaitPidFlag::WNOHANG))
}

/// Ends this process after its last child.
pub(super) fn exit(code: i32) -> ! {
    reap(None);
    // SAFETY: ends this process without the exit handlers of the shim that it is a copy of.
    unsafe { libc::_exit(code) }
}

/// Reaps children. Returns true if some still run, which needs the flag `WNOHANG`.
fn reap(flags: Option<WaitPidFlag>) -> bool {
    loop {
        match waitpid(None, flags) {
            Ok(WaitStatus::StillAlive) => return true,
            // `nix` returns EINVAL after it has reaped a process that a real-time signal has killed.
            Ok(_) | Err(Errno::EINTR | Errno::EINVAL) => {}
            Err(_) => return false,
        }
    }
}
