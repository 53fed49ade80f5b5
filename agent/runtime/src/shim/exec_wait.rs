//! The exec helper while its process runs: passes signals on, and ends with the process's exit code.

use crate::cgroup;
use crate::container_dir::{ContainerDir, RUNNING, RunningRecord};
use crate::process::started_by;
use crate::shim_protocol::{DETACH, KILL_ALL};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::fs::File;
use std::io::Read;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;
use support::Backoff;

/// Number of attempts to kill all processes. New ones may start meanwhile.
const KILL_ATTEMPTS: usize = 100;
/// Time between two attempts.
const KILL_INTERVAL: Duration = Duration::from_millis(5);
/// Times between the attempts for a repeated command, whose container may be paused.
const KILL_BACKOFF: Backoff = Backoff::ms(5, 1_000);

/// The process that the helper has started. It leads a session and a process group.
#[derive(Clone, Copy)]
pub(super) struct ExecProcess {
    pub pid: i32,
    /// True for the process of [`super::repeated`].
    pub repeated: bool,
}

/// Waits for the process. The processes that it has left behind live on, unless it is a repeated one, or the daemon has asked
/// to kill all, or has ended.
pub(super) fn wait(process: ExecProcess, dir: &ContainerDir, control: File) -> i32 {
    let ExecProcess { pid, repeated } = process;
    // Only now, because the process would inherit the blocked signal.
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGCHLD);
    let child_ended = signals.thread_block().and_then(|()| {
        SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
    });
    let Ok(child_ended) = child_ended else {
        kill_all(pid, dir);
        return 255;
    };
    let mut control = Some(control);
    loop {
        if let Some(code) = exit_code(pid) {
            if repeated && code != 0 {
                // Killed before it had reaped its children.
                kill_started(pid, dir);
            }
            return code;
        }
        let mut fds = vec![PollFd::new(child_ended.as_fd(), PollFlags::POLLIN)];
        fds.extend(
            control
                .as_ref()
                .map(|c| PollFd::new(c.as_fd(), PollFlags::POLLIN)),
        );
        if poll(&mut fds, PollTimeout::NONE).is_err() {
            continue;
        }
        let has_message = fds.get(1).is_some_and(|fd| fd.any().unwrap_or(false));
        drop(fds);
        while let Ok(Some(_)) = child_ended.read_signal() {}
        if !has_message {
            continue;
        }
        let mut message = [KILL_ALL];
        let received = control.as_mut().map(|pipe| pipe.read(&mut message));
        if !matches!(received, Some(Ok(1))) {
            control = None;
        }
        match message {
            [DETACH] => control = None,
            [KILL_ALL] if repeated => return end_repeated(pid, dir),
            [KILL_ALL] => kill_all(pid, dir),
            // SAFETY: two numbers. The group exists: its leader has not been waited for.
            [signal] => drop(unsafe { libc::kill(-pid, i32::from(signal)) }),
        }
    }
}

/// Returns the exit code of the process if it has ended.
fn exit_code(pid: i32) -> Option<i32> {
    match waitpid(Pid::from_raw(pid), Some(WaitPidFlag::WNOHANG)) {
        Ok(WaitStatus::Exited(_, code)) => Some(code),
        Ok(WaitStatus::Signaled(_, signal, _)) => Some(128 + signal as i32),
        Ok(_) | Err(nix::Error::EINTR) => None,
        Err(_) => Some(255),
    }
}

/// Kills the descendants of a repeated process until it has reaped them and ends, and returns its exit code. If it was killed
/// too, they would stay as zombies of the container's first process, which need not reap any.
fn end_repeated(pid: i32, dir: &ContainerDir) -> i32 {
    let cgroups = cgroups(dir);
    let mut backoff = KILL_BACKOFF;
    loop {
        for process in started_by(pid, &cgroup::processes(&cgroups)) {
            let signal = match process.pid == pid {
                // The command may have stopped its parent.
                true => libc::SIGCONT,
                false => libc::SIGKILL,
            };
            // Fails if the process has ended.
            let _ = process.signal(signal);
        }
        sleep(backoff.advance());
        if let Some(code) = exit_code(pid) {
            kill_started(pid, dir);
            return code;
        }
    }
}

/// Kills the process with all that it has started.
fn kill_all(pid: i32, dir: &ContainerDir) {
    kill_started(pid, dir);
    // SAFETY: two numbers. The process has not been waited for. Needed if its cgroup can't be read.
    unsafe { libc::kill(pid, libc::SIGKILL) };
}

/// Kills the processes of the container that descend from `pid` or are in its session.
fn kill_started(pid: i32, dir: &ContainerDir) {
    let cgroups = cgroups(dir);
    for _ in 0..KILL_ATTEMPTS {
        let left = started_by(pid, &cgroup::processes(&cgroups));
        if left.is_empty() {
            break;
        }
        for process in left {
            // Fails if the process has ended.
            let _ = process.signal(libc::SIGKILL);
        }
        sleep(KILL_INTERVAL);
    }
}

fn cgroups(dir: &ContainerDir) -> Vec<PathBuf> {
    let running: Option<RunningRecord> = dir.read(RUNNING).ok().flatten();
    running.map(|r| r.cgroups).unwrap_or_default()
}
