//! Processes, identified by pid and start time, and operations on them through pidfds.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Identity of a process. The start time distinguishes it from a later process with the same pid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessId {
    pub pid: i32,
    /// Clock ticks between boot and the start of the process.
    pub started: u64,
}

/// State of a process, from `/proc/PID/stat`.
struct Stat {
    is_zombie: bool,
    parent: i32,
    session: i32,
    started: u64,
}

fn stat(pid: i32) -> Option<Stat> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name, in parentheses, may contain anything. The state, field 3, is the first after it.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
    let pid = |field| i32::try_from(number(field)?).ok();
    Some(Stat {
        is_zombie: fields.first() == Some(&"Z"),
        parent: pid(4)?,
        session: pid(6)?,
        started: number(22)?,
    })
}

/// Returns the start time of a process in clock ticks since boot, or `None` if it doesn't exist.
fn start_time(pid: i32) -> Option<u64> {
    stat(pid).map(|stat| stat.started)
}

/// Returns those of `candidates` that `first` has started, directly or not, and `first` itself. `first` leads a session,
/// by which processes are found whose parent has ended. Leaves out those that have ended.
pub(crate) fn started_by(first: i32, candidates: &[i32]) -> Vec<ProcessId> {
    let stats: BTreeMap<i32, Stat> = candidates
        .iter()
        .filter_map(|pid| Some((*pid, stat(*pid)?)))
        .collect();
    let mut found = BTreeSet::from([first]);
    loop {
        let before = found.len();
        for (pid, stat) in &stats {
            if stat.session == first || found.contains(&stat.parent) {
                found.insert(*pid);
            }
        }
        if found.len() == before {
            break;
        }
    }
    let alive = stats
        .into_iter()
        .filter(|(pid, stat)| found.contains(pid) && !stat.is_zombie);
    alive
        .map(|(pid, stat)| ProcessId {
            pid,
            started: stat.started,
        })
        .collect()
}

/// Fate of a signal to a container's PID 1. The kernel drops the signals that a PID 1 has left at their default.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delivery {
    Received,
    Dropped,
    /// The process has no handler, and is running or waiting for a CPU. An init such as tini looks the same when it wakes up.
    Unknown,
}

/// Judges a process by its files `status` and `syscall` in `/proc`.
fn delivery(status: &str, call: &str, signal: i32) -> Option<Delivery> {
    let mut handled = 0;
    for name in ["SigCgt:", "SigBlk:", "SigIgn:"] {
        handled |= u64::from_str_radix(last_value(status, name)?, 16).ok()?;
    }
    let is_handled = handled.checked_shr(u32::try_from(signal - 1).ok()?)? & 1 == 1;
    if is_handled || signal == libc::SIGKILL || last_value(status, "NSpid:")? != "1" {
        return Some(Delivery::Received);
    }
    Some(
        match call.split_whitespace().next()?.parse::<libc::c_long>() {
            // While an init waits for its signals, they don't appear as blocked.
            Ok(libc::SYS_rt_sigtimedwait) => Delivery::Received,
            Ok(0..) => Delivery::Dropped,
            // The file has "running", or -1 during a page fault.
            _ => Delivery::Unknown,
        },
    )
}

fn last_value<'a>(status: &'a str, name: &str) -> Option<&'a str> {
    let values = status.lines().find_map(|line| line.strip_prefix(name))?;
    values.split_whitespace().last()
}

impl ProcessId {
    /// Returns the identity of the process that has this pid now.
    pub fn of(pid: i32) -> Option<Self> {
        Some(Self {
            pid,
            started: start_time(pid)?,
        })
    }

    /// Returns true while the process exists. A zombie exists.
    pub fn exists(self) -> bool {
        start_time(self.pid) == Some(self.started)
    }

    /// Returns what happens to a signal that is sent to this process now, or `None` if the process has ended.
    pub fn delivery(self, signal: i32) -> Option<Delivery> {
        let call = fs::read_to_string(format!("/proc/{}/syscall", self.pid)).ok()?;
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid)).ok()?;
        delivery(&status, &call, signal)
    }

    /// Opens a descriptor that becomes readable when the process ends. Returns `None` if it has ended.
    pub fn pidfd(self) -> io::Result<Option<OwnedFd>> {
        // SAFETY: takes two integers and returns a new descriptor or an error.
        let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, self.pid, 0) };
        if fd < 0 {
            let error = io::Error::last_os_error();
            return if error.raw_os_error() == Some(libc::ESRCH) {
                Ok(None)
            } else {
                Err(error)
            };
        }
        let raw = RawFd::try_from(fd).map_err(io::Error::other)?;
        // SAFETY: the kernel has just given us this descriptor.
        let fd = unsafe { OwnedFd::from_raw_fd(raw) };
        // Checked after opening: the pid can't be reused for another process in between.
        Ok(self.exists().then_some(fd))
    }

    /// Sends a signal. Succeeds without effect if the process has ended.
    pub fn signal(self, number: i32) -> io::Result<()> {
        let Some(fd) = self.pidfd()? else {
            return Ok(());
        };
        // SAFETY: a valid pidfd, a signal number, no siginfo.
        let sent = unsafe {
            libc::syscall(
                libc::SYS_pidfd_send_signal,
                fd.as_raw_fd(),
                number,
                std::ptr::null::<libc::siginfo_t>(),
                0,
            )
        };
        match sent {
            0 => Ok(()),
            _ => match io::Error::last_os_error() {
                error if error.raw_os_error() == Some(libc::ESRCH) => Ok(()),
                error => Err(error),
            },
        }
    }

    /// Duplicates one of the process's descriptors.
    pub fn duplicate_fd(self, number: RawFd) -> io::Result<OwnedFd> {
        let ended = || io::Error::from_raw_os_error(libc::ESRCH);
        let pidfd = self.pidfd()?.ok_or_else(ended)?;
        // SAFETY: a valid pidfd and a number; returns a new descriptor or an error.
        let fd = unsafe { libc::syscall(libc::SYS_pidfd_getfd, pidfd.as_raw_fd(), number, 0) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        let raw = RawFd::try_from(fd).map_err(io::Error::other)?;
        // SAFETY: the kernel has just given us this descriptor.
        Ok(unsafe { OwnedFd::from_raw_fd(raw) })
    }
}

/// Returns the processes that have `path` as an argument of their command line.
pub(crate) fn with_argument(path: &Path) -> Vec<ProcessId> {
    let wanted = path.as_os_str().as_bytes();
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter_map(ProcessId::of)
        .filter(|process| {
            fs::read(format!("/proc/{}/cmdline", process.pid))
                .is_ok_and(|words| words.split(|byte| *byte == 0).any(|word| word == wanted))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_process_that_sleeps_in_another_call_is_known_to_drop_a_signal() {
        let status = "NSpid:\t4711\t1\nSigBlk:\t0\nSigIgn:\t0\nSigCgt:\t2\n";
        let waiting = format!("{} 0x1", libc::SYS_rt_sigtimedwait);
        let reading = format!("{} 0x1", libc::SYS_read);
        for (call, signal, expected) in [
            (reading.as_str(), libc::SIGTERM, Delivery::Dropped),
            (&reading, libc::SIGINT, Delivery::Received),
            (&waiting, libc::SIGTERM, Delivery::Received),
            ("running\n", libc::SIGTERM, Delivery::Unknown),
            ("-1 0x1 0x2\n", libc::SIGTERM, Delivery::Unknown),
        ] {
            assert_eq!(delivery(status, call, signal), Some(expected), "{call}");
        }
    }
}
