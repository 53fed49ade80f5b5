//! The exec helper while its process runs: passes signals on, and reports the exit code.

use crate::cgroup;
use crate::container_dir::{ContainerDir, RUNNING, RunningRecord};
use crate::process::started_by;
use crate::shim_protocol::{DETACH, KILL_ALL};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;
use support::Backoff;

/// Number of attempts to kill the processes of a killed reaper. New ones may start meanwhile.
const KILL_ATTEMPTS: usize = 100;
/// Time between two of these attempts.
const KILL_INTERVAL: Duration = Duration::from_millis(5);
/// Times between the attempts to kill the processes of a reaper, whose container may be paused.
const KILL_BACKOFF: Backoff = Backoff::ms(5, 1_000);

/// The processes that the helper has started.
pub(super) struct ExecProcess {
    /// PID of the [`super::reaper`], which is the helper's child.
    pub reaper: i32,
    /// PID of the process that leads the program's session. For a repeated program, that is the reaper.
    pub leader: i32,
    /// Receives the exit code of a program that has left processes behind. Doesn't block.
    pub reports: UnixDatagram,
    pub dir: ContainerDir,
}

impl ExecProcess {
    /// Writes the program's exit code to `result`, and returns once the processes that it has left behind have ended too.
    pub fn supervise(&self, control: File, mut result: File) {
        let code = self.wait(control);
        // Fails if the daemon has ended.
        let _ = result.write_all(&[u8::try_from(code).unwrap_or(u8::MAX)]);
        // The container can't end while its reaper is a zombie.
        while self.wait_for_reaper(WaitPidFlag::empty()) == Err(nix::Error::EINTR) {}
    }

    /// Waits for the program. Kills it with all that it has started if the daemon asks for that, or ends.
    fn wait(&self, control: File) -> i32 {
        // Only now, because the process would inherit the blocked signal.
        let mut signals = SigSet::empty();
        signals.add(Signal::SIGCHLD);
        let child_ended = signals.thread_block().and_then(|()| {
            SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
        });
        let Ok(child_ended) = child_ended else {
            return self.kill_all();
        };
        let mut control = Some(control);
        loop {
            if let Some(code) = self.reported_code().or_else(|| self.reapers_code()) {
                return code;
            }
            let mut fds = vec![
                PollFd::new(child_ended.as_fd(), PollFlags::POLLIN),
                PollFd::new(self.reports.as_fd(), PollFlags::POLLIN),
            ];
            if let Some(pipe) = &control {
                fds.push(PollFd::new(pipe.as_fd(), PollFlags::POLLIN));
            }
            if poll(&mut fds, PollTimeout::NONE).is_err() {
                continue;
            }
            let has_message = fds.get(2).is_some_and(|fd| fd.any().unwrap_or(false));
            drop(fds);
            while let Ok(Some(_)) = child_ended.read_signal() {}
            if !has_message {
                continue;
            }
            let mut message = [KILL_ALL];
            if let Some(pipe) = &mut control {
                // The end of the pipe leaves the message as it is.
                let _ = pipe.read_exact(&mut message);
            }
            match message {
                [DETACH] => control = None,
                [KILL_ALL] => return self.kill_all(),
                // SAFETY: two numbers.
                [signal] => drop(unsafe { libc::kill(-self.leader, i32::from(signal)) }),
            }
        }
    }

    fn reported_code(&self) -> Option<i32> {
        let mut code = [0];
        let length = self.reports.recv(&mut code).ok()?;
        (length == 1).then_some(code[0].into())
    }

    /// Returns the exit code of the reaper if that has ended. A reaper that was killed takes its processes with it.
    fn reapers_code(&self) -> Option<i32> {
        match self.wait_for_reaper(WaitPidFlag::WNOHANG) {
            Ok(WaitStatus::Exited(_, code)) => Some(code),
            Ok(WaitStatus::Signaled(_, signal, _)) => {
                self.kill_session();
                Some(128 + signal as i32)
            }
            Ok(_) | Err(nix::Error::EINTR) => None,
            Err(_) => Some(255),
        }
    }

    /// Waits for the reaper's end, and continues the reaper whenever it is stopped. It can't block the SIGSTOP of a
    /// `kill -STOP -1` in the container, and would then never report the program's end.
    fn wait_for_reaper(&self, flags: WaitPidFlag) -> nix::Result<WaitStatus> {
        let reaper = Pid::from_raw(self.reaper);
        loop {
            match waitpid(reaper, Some(flags | WaitPidFlag::WUNTRACED))? {
                WaitStatus::Stopped(..) => kill(reaper, Signal::SIGCONT)?,
                status => return Ok(status),
            }
        }
    }

    /// Kills the descendants of the reaper until it has reaped them and ends, and returns its exit code.
    fn kill_all(&self) -> i32 {
        let cgroups = self.cgroups();
        let mut backoff = KILL_BACKOFF;
        loop {
            for process in started_by(self.reaper, &cgroup::processes(&cgroups)) {
                if process.pid != self.reaper {
                    // Fails if the process has ended.
                    let _ = process.signal(libc::SIGKILL);
                }
            }
            sleep(backoff.advance());
            if let Some(code) = self.reapers_code() {
                return code;
            }
        }
    }

    /// Kills the processes of the program's session, and their descendants.
    fn kill_session(&self) {
        let cgroups = self.cgroups();
        for _ in 0..KILL_ATTEMPTS {
            let left = started_by(self.leader, &cgroup::processes(&cgroups));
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

    fn cgroups(&self) -> Vec<PathBuf> {
        let running: Option<RunningRecord> = self.dir.read(RUNNING).ok().flatten();
        running.map(|running| running.cgroups).unwrap_or_default()
    }
}
