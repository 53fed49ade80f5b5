//! Process attributes of a shim: signal handling, reaping of orphans, pipes, and what a container would inherit.

use super::limits;
use nix::sched::{CpuSet, sched_setaffinity};
use nix::sys::signal::SigSet;
use nix::sys::stat::{Mode, SFlag, fchmod, fstat, umask};
use nix::unistd::{Pid, Uid, fchown, setgroups};
use std::fs;
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, OwnedFd};

/// File with this process's preference to be killed when memory runs out.
const OOM_SCORE: &str = "/proc/self/oom_score_adj";

/// Resets what this process has inherited from the daemon and would pass on to its container: resource limits, umask,
/// groups, scheduling, CPU affinity, blocked signals, session keyring, personality and memory settings. A setting that can't
/// be changed stays.
pub(super) fn reset_inherited() {
    limits::set_defaults();
    umask(Mode::S_IWGRP | Mode::S_IWOTH);
    let _ = setgroups(&[]);
    let _ = SigSet::empty().thread_set_mask();
    let mut cpus = CpuSet::new();
    for cpu in 0..CpuSet::count() {
        let _ = cpus.set(cpu);
    }
    // The kernel ignores the CPUs that the machine doesn't have.
    let _ = sched_setaffinity(Pid::from_raw(0), &cpus);
    let normal = libc::sched_param { sched_priority: 0 };
    const OWN_PROCESS: libc::c_int = 1;
    const JOIN_SESSION_KEYRING: libc::c_int = 1;
    // SAFETY: these calls change attributes of this process. They take numbers, a valid struct, and a null pointer where
    // the kernel allows one: the new keyring has no name.
    unsafe {
        libc::sched_setscheduler(0, libc::SCHED_OTHER, &raw const normal);
        libc::setpriority(libc::PRIO_PROCESS, 0, 0);
        libc::syscall(libc::SYS_ioprio_set, OWN_PROCESS, 0, 0);
        libc::syscall(
            libc::SYS_keyctl,
            JOIN_SESSION_KEYRING,
            std::ptr::null::<libc::c_char>(),
        );
    }
    reset_execution_settings();
}

/// Sets the kernel's defaults for the personality, timer slack, huge pages, page merging, NUMA policy and core dumps.
fn reset_execution_settings() {
    const SET_MEMORY_MERGE: libc::c_int = 67;
    const TIMER_SLACK_NS: libc::c_ulong = 50_000;
    const ZERO: libc::c_ulong = 0;
    // SAFETY: these calls change attributes of this process, and take only numbers.
    unsafe {
        libc::personality(ZERO);
        libc::prctl(libc::PR_SET_TIMERSLACK, TIMER_SLACK_NS, ZERO, ZERO, ZERO);
        libc::prctl(libc::PR_SET_THP_DISABLE, ZERO, ZERO, ZERO, ZERO);
        libc::prctl(SET_MEMORY_MERGE, ZERO, ZERO, ZERO, ZERO);
        libc::syscall(libc::SYS_set_mempolicy, ZERO, ZERO, ZERO);
    }
    // Missing in a kernel without core dumps.
    let _ = fs::write("/proc/self/coredump_filter", "0x33");
}

/// Gives this process no preference to be killed or spared when memory runs out while it exists, so that a container created
/// meanwhile inherits none. libcontainer sets the value of the container's configuration on this process, too. In the end,
/// the process gets its own preference back.
pub(super) struct NeutralOomScore(io::Result<String>);

impl NeutralOomScore {
    pub fn set() -> Self {
        let own = fs::read_to_string(OOM_SCORE);
        // Without the right to lower it, the container inherits it.
        let _ = fs::write(OOM_SCORE, "0");
        Self(own)
    }
}

impl Drop for NeutralOomScore {
    fn drop(&mut self) {
        if let Ok(own) = &self.0 {
            // The same.
            let _ = fs::write(OOM_SCORE, own);
        }
    }
}

/// Lets a container's user `uid` open a standard stream anew, as `/dev/stdout`.
pub(super) fn give_to_user(stream: impl AsFd, uid: u32) -> io::Result<()> {
    let kind = fstat(&stream)?.st_mode & SFlag::S_IFMT.bits();
    if kind == SFlag::S_IFCHR.bits() && !stream.as_fd().is_terminal() {
        // The node's /dev/null keeps its owner.
        return Ok(());
    }
    fchown(&stream, Some(Uid::from_raw(uid)), None)?;
    if kind == SFlag::S_IFIFO.bits() {
        // A program may change to another user first. Unlike a terminal, a pipe has no path for users of other processes.
        fchmod(&stream, Mode::from_bits_truncate(0o666))?;
    }
    Ok(())
}

/// Resets all signals to their defaults while it exists, so that a container started meanwhile inherits the defaults.
/// Ignored signals are inherited: Rust ignores SIGPIPE, and the daemon's parent may have ignored others.
pub(super) struct DefaultSignals;

impl DefaultSignals {
    pub fn set() -> Self {
        // Larger than the kernel's struct for a signal's action. All zeros stand for the default.
        let default = [0_u64; 8];
        for number in 1..=libc::SIGRTMAX() {
            // SAFETY: sets a signal to its default; the kernel refuses this for SIGKILL and SIGSTOP. The C library's function
            // refuses two more signals, which may also be ignored.
            unsafe {
                libc::syscall(
                    libc::SYS_rt_sigaction,
                    number,
                    default.as_ptr(),
                    std::ptr::null_mut::<u64>(),
                    size_of::<u64>(),
                )
            };
        }
        Self
    }
}

impl Drop for DefaultSignals {
    fn drop(&mut self) {
        // SAFETY: ignores a signal, as before.
        unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
    }
}

/// Makes this process the parent of orphaned descendants, so that it can reap them.
pub(super) fn become_subreaper() -> io::Result<()> {
    // SAFETY: a flag of this process; no pointers.
    match unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Creates a pipe and returns its read end first. Executed programs inherit neither end.
pub(super) fn pipe() -> io::Result<(OwnedFd, OwnedFd)> {
    Ok(nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC)?)
}
