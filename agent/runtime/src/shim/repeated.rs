//! A process in a container that starts the same program again and again. It has joined the container once, which takes much
//! longer than starting a program. Health checks use it.
//!
//! Each byte on the standard input starts the program, whose output goes to the standard error. A [`RunResult`] follows on
//! the standard output. The end of the input ends the process.
//!
//! The process adopts the program's orphans, and never ends before it has reaped all its children. The exec helper kills them:
//! unlike this process, it has the right to.

use super::init_process::{close_inherited, drop_capabilities, set_name};
use super::process_setup::become_subreaper;
use crate::shim_protocol::RunResult;
use nix::errno::Errno;
use nix::sys::signal::SigSet;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, dup2_stdin, dup2_stdout, fork, setpgid};
use std::fs::File;
use std::io::{self, Read, Write, stderr};
use std::os::fd::FromRawFd;

/// Waits for requests. Returns in each process that has to execute the program; the calling process never returns.
pub(super) fn fork_for_each_request() -> io::Result<()> {
    drop_capabilities()?;
    close_inherited();
    set_name(c"health");
    become_subreaper()?;
    // Neither a closed pipe nor a `killall` in the container may end this process.
    SigSet::all().thread_set_mask()?;
    // Keeps the container's processes away from this copy of the shim.
    // SAFETY: no pointers.
    unsafe { libc::prctl(libc::PR_SET_DUMPABLE, 0) };
    // SAFETY: the standard streams are open, and nothing else in this process uses them.
    let (mut requests, mut results) = unsafe { (File::from_raw_fd(0), File::from_raw_fd(1)) };
    let mut request = [0];
    loop {
        match requests.read(&mut request) {
            Ok(1) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            // The daemon has ended, or checks no more.
            _ => exit(),
        }
        // SAFETY: this process has one thread.
        match unsafe { fork() }? {
            ForkResult::Parent { child } => {
                let result = RunResult {
                    code: wait(child),
                    has_leftovers: reap(Some(WaitPidFlag::WNOHANG)),
                };
                if results.write_all(&result.encode()).is_err() {
                    exit();
                }
            }
            ForkResult::Child => {
                // Fails only for the leader of a session, which a new process isn't.
                let _ = setpgid(Pid::from_raw(0), Pid::from_raw(0));
                // An image may have no /dev/null. The program then reads the end of a closed input.
                match File::open("/dev/null") {
                    Ok(null) => {
                        dup2_stdin(&null)?;
                        std::mem::forget(requests);
                    }
                    Err(_) => drop(requests),
                }
                dup2_stdout(stderr())?;
                std::mem::forget(results);
                SigSet::empty().thread_set_mask()?;
                return Ok(());
            }
        }
    }
}

fn exit() -> ! {
    reap(None);
    // SAFETY: ends this process without the exit handlers of the shim that it is a copy of.
    unsafe { libc::_exit(0) }
}

/// Waits for the program, and reaps its orphans meanwhile. Returns its exit code, or 128 + signal.
fn wait(program: Pid) -> i32 {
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
