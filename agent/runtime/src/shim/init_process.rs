//! Init process of containers with the setting `init`: the first process starts the container's program, passes signals
//! on to it, and reaps orphans. It is a copy of the shim, so the image needs no program for it.

use nix::errno::Errno;
use nix::sys::signal::{SigSet, SigmaskHow, sigprocmask};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getpid, setpgid, tcsetpgrp};
use std::ffi::CStr;
use std::{fs, io};

/// Starts the process that executes the container's program, and returns in it. The calling process becomes the init
/// process and never returns. It takes the container's AppArmor profile, which the program gets when it is executed.
pub(super) fn fork_program(apparmor_profile: Option<&str>) -> io::Result<()> {
    // Blocked before the fork, so that no signal is lost.
    let all = SigSet::all();
    let mut before = SigSet::empty();
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&all), Some(&mut before))?;
    // SAFETY: this process has one thread.
    match unsafe { fork() }? {
        ForkResult::Parent { child } => {
            super::process_setup::become_subreaper()?;
            drop_capabilities()?;
            if let Some(profile) = apparmor_profile {
                change_profile(profile)?;
            }
            close_inherited();
            set_name(c"init");
            let code = supervise(child, &all);
            // SAFETY: ends this process without the exit handlers of the shim that it is a copy of.
            unsafe { libc::_exit(code) }
        }
        ForkResult::Child => {
            // A group of its own, so that signals of a terminal reach the program only once.
            let own = getpid();
            // Fails only if the process leads its session, which a new process doesn't.
            let _ = setpgid(own, own);
            // Fails without a terminal. SIGTTOU, which the kernel would send, is still blocked.
            let _ = tcsetpgrp(io::stdin(), own);
            sigprocmask(SigmaskHow::SIG_SETMASK, Some(&before), None)?;
            Ok(())
        }
    }
}

/// Confines this process at once. Otherwise the profile would keep the container's processes from signalling it.
fn change_profile(profile: &str) -> io::Result<()> {
    let request = format!("changeprofile {profile}");
    // Kernels before 5.8 have only the second file.
    fs::write("/proc/self/attr/apparmor/current", &request)
        .or_else(|_| fs::write("/proc/self/attr/current", &request))
}

/// Passes signals on to the program and reaps processes until the program has ended. Returns its exit code, or 128 +
/// signal.
fn supervise(program: Pid, signals: &SigSet) -> i32 {
    loop {
        // Real-time signals have no name in `nix`, so they are received by number.
        let mut number = 0;
        // SAFETY: both pointers are valid for the call.
        if unsafe { libc::sigwait(signals.as_ref(), &raw mut number) } != 0 {
            continue;
        }
        if number != libc::SIGCHLD {
            // Fails if the program has just ended.
            // SAFETY: no pointers.
            unsafe { libc::kill(program.as_raw(), number) };
            continue;
        }
        loop {
            match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::Exited(pid, code)) if pid == program => return code,
                Ok(WaitStatus::Signaled(pid, signal, _)) if pid == program => {
                    return 128 + signal as i32;
                }
                Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => break,
                _ => {}
            }
        }
    }
}

/// Removes the capability that only the installation of the seccomp filter needed. Executing a program would do the same,
/// but this process executes none.
pub(super) fn drop_capabilities() -> io::Result<()> {
    const VERSION_3: u32 = 0x2008_0522;
    const SYS_ADMIN: libc::c_int = 21;
    // SAFETY: no pointers. Returns 1 if the container may have the capability.
    if unsafe { libc::prctl(libc::PR_CAPBSET_READ, SYS_ADMIN) } == 1 {
        return Ok(());
    }
    // Version, and 0 for the calling process.
    let header: [u32; 2] = [VERSION_3, 0];
    // Effective, permitted and inheritable capabilities, the lower 32 first.
    let mut sets = [[0_u32; 3]; 2];
    // SAFETY: both arrays have the layout that this version of the call expects.
    if unsafe { libc::syscall(libc::SYS_capget, header.as_ptr(), sets.as_mut_ptr()) } != 0 {
        return Err(io::Error::last_os_error());
    }
    for set in &mut sets[0] {
        *set &= !(1 << SYS_ADMIN);
    }
    // SAFETY: as above.
    match unsafe { libc::syscall(libc::SYS_capset, header.as_ptr(), sets.as_ptr()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Closes everything but the standard streams, which this process would otherwise keep open for the container's life.
pub(super) fn close_inherited() {
    // SAFETY: nothing in this process uses other descriptors from now on.
    unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_int::MAX, 0) };
}

/// Sets the name that `ps` shows.
pub(super) fn set_name(name: &CStr) {
    // SAFETY: a string with its end.
    unsafe { libc::prctl(libc::PR_SET_NAME, name.as_ptr()) };
}
