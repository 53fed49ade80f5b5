//! Starts a companion from the daemon's own program.

use super::{
    confine::confine,
    process::{Facts, Service, serve},
};
use crate::{Error, Result, linux::Ns};
use nix::unistd::{ForkResult, fork, setsid};
use std::{
    ffi::{CString, OsString},
    fs, io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

/// First argument of a program that is started as a companion. The service's name and the run folder follow.
pub const ARGUMENT: &str = "companion";

static USE_PROCESSES: AtomicBool = AtomicBool::new(false);

/// Declares that this program calls [`main`] when its first argument is [`ARGUMENT`]. In other programs, companions are
/// threads, which end with the program.
pub fn use_processes() {
    USE_PROCESSES.store(true, Ordering::Relaxed);
}

/// Has a companion retire while no daemon runs. Does nothing if there is none.
pub fn dismiss<S: Service>(run_dir: &Path) {
    let _ = fs::remove_file(socket_path::<S>(run_dir));
}

pub(super) fn socket_path<S: Service>(run_dir: &Path) -> PathBuf {
    run_dir.join(format!("{}.sock", S::NAME))
}

/// Starts a companion in the namespace `host`, which accepts daemons at `listener`. Blocks.
pub(super) fn launch<S: Service>(host: &Ns, run_dir: &Path, listener: OwnedFd) -> Result<()> {
    let failed = || Error::io(format!("starting {}", S::NAME));
    let run_dir = std::path::absolute(run_dir).map_err(failed())?;
    host.run(|| {
        if !USE_PROCESSES.load(Ordering::Relaxed) {
            let thread = thread::Builder::new().name(S::NAME.into());
            let spawned = thread.spawn(move || serve::<S>(&run_dir, listener, &Facts::read()));
            return spawned.map(drop).map_err(failed());
        }
        // The running program, even if its file has been replaced.
        let status = Command::new("/proc/self/exe")
            .arg0(S::NAME)
            .args([ARGUMENT, S::NAME])
            .arg(&run_dir)
            .env_clear()
            .current_dir("/")
            .stdin(listener)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .map_err(failed())?;
        match status.success() {
            true => Ok(()),
            false => Err(failed()(io::Error::other(status.to_string()))),
        }
    })
}

/// Runs the companion `S`. `args` are the arguments behind [`ARGUMENT`]. Call it before the process has a second thread.
pub fn main<S: Service>(mut args: impl Iterator<Item = OsString>) -> ExitCode {
    let run_dir = args.next().filter(|name| name == S::NAME).and(args.next());
    let Some(run_dir) = run_dir else {
        eprintln!("{} is started by the daemon only", S::NAME);
        return ExitCode::FAILURE;
    };
    match detach::<S>(Path::new(&run_dir)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Serves in a child of a session of its own, so that signals for the daemon's process group don't reach it.
fn detach<S: Service>(mut run_dir: &Path) -> io::Result<()> {
    // SAFETY: this process has opened nothing yet. The descriptors are inherited, such as those from systemd.
    unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_int::MAX, 0) };
    let listener = io::stdin().as_fd().try_clone_to_owned()?;
    nix::unistd::dup2_stdin(fs::File::open("/dev/null")?)?;
    nix::sys::prctl::set_name(&CString::new(S::NAME)?)?;
    let facts = Facts::read();
    if S::IS_CONFINED {
        confine(run_dir)?;
        run_dir = Path::new("/");
    }
    // SAFETY: the process has one thread.
    if let ForkResult::Parent { .. } = unsafe { fork() }? {
        return Ok(());
    }
    setsid()?;
    serve::<S>(run_dir, listener, &facts)
}
