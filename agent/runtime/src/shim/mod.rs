//! Shim processes, which the daemon starts by executing itself. Each has one thread and uses little memory.
//!
//! - `run DIR` runs one container and lives as long as the container.
//! - `exec DIR` starts an additional process in a container and waits for its end.
//! - `watchdog DIR MS` thaws frozen containers if the daemon doesn't.
//!
//! All report the start on their status pipe; see [`crate::shim_protocol`].

mod attachments;
mod exec;
mod exec_process;
mod exec_wait;
mod executable;
mod fluentd;
mod gelf;
mod init_process;
mod journald;
mod lease_enforcer;
mod limits;
mod log;
mod log_forwarder;
mod process_setup;
mod program;
mod reaper;
mod repeated;
mod run;
mod start_error;
mod streams;
mod syslog;
mod watchdog;

use crate::{cgroup, passed_fds};
use std::ffi::OsString;
use std::path::PathBuf;

/// Runs the shim process that the arguments select, and returns the exit code for the process. Call it before the process
/// has a second thread.
pub fn shim_main(mut args: impl Iterator<Item = OsString>) -> i32 {
    let (command, dir) = (args.next(), args.next().map(PathBuf::from));
    let (Some(command), Some(dir)) = (command, dir) else {
        eprintln!("clusterd shim: only clusterd itself can start this command");
        return 2;
    };
    if let Err(error) = passed_fds::receive() {
        eprintln!("clusterd shim: can't receive descriptors from clusterd: {error}");
        return 2;
    }
    // The kernel has named the process after the descriptor from which it was executed.
    init_process::set_name(c"shim");
    cgroup::leave_daemon();
    match command.to_str() {
        Some("run") => run::main(&dir),
        Some("exec") => exec::main(&dir),
        Some("watchdog") => watchdog::main(&dir, args.next()),
        _ => {
            eprintln!("clusterd shim: unknown command {}", command.display());
            2
        }
    }
}
