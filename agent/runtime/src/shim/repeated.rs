//! A [`reaper`] that starts the same program again and again. It has joined the container once, which takes much
//! longer than starting a program. Health checks use it.
//!
//! Each byte on the standard input starts the program, whose output goes to the standard error. A [`RunResult`] follows on
//! the standard output. The end of the input ends the process.

use super::init_process::{close_inherited, drop_capabilities, set_name};
use super::reaper;
use crate::shim_protocol::RunResult;
use nix::sys::signal::SigSet;
use nix::unistd::{ForkResult, Pid, dup2_stdin, dup2_stdout, fork, setpgid};
use std::fs::File;
use std::io::{self, Read, Write, stderr};
use std::os::fd::FromRawFd;

/// Waits for requests. Returns in each process that has to execute the program; the calling process never returns.
pub(super) fn fork_for_each_request() -> io::Result<()> {
    drop_capabilities()?;
    close_inherited();
    set_name(c"health");
    reaper::prepare()?;
    // SAFETY: the standard streams are open, and nothing else in this process uses them.
    let (mut requests, mut results) = unsafe { (File::from_raw_fd(0), File::from_raw_fd(1)) };
    let mut request = [0];
    loop {
        match requests.read(&mut request) {
            Ok(1) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            // The daemon has ended, or checks no more.
            _ => reaper::exit(0),
        }
        // SAFETY: this process has one thread.
        match unsafe { fork() }? {
            ForkResult::Parent { child } => {
                let result = RunResult {
                    code: reaper::wait(child),
                    has_leftovers: reaper::has_children(),
                };
                if results.write_all(&result.encode()).is_err() {
                    reaper::exit(0);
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
