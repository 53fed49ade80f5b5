//! Limits for the processes that read the bytes of strangers. They are [`crate::background`] work, and leave no core file.

use std::ffi::CString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::ptr::null;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Mutex, PoisonError};

/// The user `nobody`.
pub const NOBODY: u32 = 65_534;
/// Not the group of `nobody`, so that other processes of that user, such as the proxy, can't read these.
const GROUP: u32 = 65_533;
/// Path at which a program of [`User::Nobody`] finds its folder. Only root can enter the daemon's folders.
pub const FOLDER: &str = "/dev/shm";
/// The limit counts reserved memory too, such as the stacks of threads.
const MEMORY_LIMIT_BYTES_MIN: u64 = 2 << 30;

/// User of a program.
#[derive(Debug, Clone, Copy)]
pub enum User<'a> {
    /// The user of the daemon.
    Same,
    /// [`NOBODY`] if the daemon is root, with this folder at [`FOLDER`].
    Nobody(Option<&'a Path>),
}

/// Limits the memory of this process, and turns its core file off. A limit that is refused stays as it was. Safe after a fork.
pub fn limit_memory() {
    // SAFETY: each pointer is to a local value of the size that the call expects.
    unsafe {
        let mut system: libc::sysinfo = std::mem::zeroed();
        libc::sysinfo(&raw mut system);
        let bytes = (system.totalram * u64::from(system.mem_unit) / 2).max(MEMORY_LIMIT_BYTES_MIN);
        for (resource, most) in [(libc::RLIMIT_CORE, 0), (libc::RLIMIT_DATA, bytes)] {
            libc::setrlimit(
                resource,
                &libc::rlimit {
                    rlim_cur: most,
                    rlim_max: most,
                },
            );
        }
    }
}

/// Runs `start` on a thread that lasts as long as this process. A program with a [`limit`] needs that, unless its caller blocks
/// until it has ended: a pool, such as tokio's, ends idle threads.
///
/// # Errors
/// The error of `start`, or if the thread can't be created.
pub fn start_lasting<T: Send + 'static>(
    start: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    type Start = Box<dyn FnOnce() + Send>;
    static STARTS: Mutex<Option<Sender<Start>>> = Mutex::new(None);
    let (done, result) = channel();
    let start = Box::new(move || drop(done.send(start())));
    let mut starts = STARTS.lock().unwrap_or_else(PoisonError::into_inner);
    if starts.is_none() {
        let (sender, queue) = channel::<Start>();
        let thread = std::thread::Builder::new().name("children".into());
        thread.spawn(|| queue.into_iter().for_each(|start| start()))?;
        *starts = Some(sender);
    }
    // A failure drops `done`, which `recv` reports.
    let _ = starts.as_ref().map(|it| it.send(start));
    drop(starts);
    result.recv().map_err(io::Error::other)?
}

/// Gives a program the limits and a user. It is killed when the thread that has started it ends; see [`start_lasting`].
pub fn limit<'c>(command: &'c mut Command, user: User<'_>) -> &'c mut Command {
    let folder = match user {
        User::Nobody(Some(path)) => {
            Some(CString::new(path.as_os_str().as_bytes()).unwrap_or_default())
        }
        _ => None,
    };
    let (drops_root, parent) = (matches!(user, User::Nobody(_)), std::process::id());
    let place = CString::new(FOLDER).unwrap_or_default();

    let prepare = move || {
        crate::background::enter();
        limit_memory();
        // SAFETY: the pointers are null, or to strings with their ends.
        unsafe {
            if let Some(folder) = &folder {
                check(libc::unshare(libc::CLONE_NEWNS))?;
                check(libc::mount(
                    null(),
                    c"/".as_ptr(),
                    null(),
                    libc::MS_REC | libc::MS_SLAVE,
                    null(),
                ))?;
                check(libc::mount(
                    folder.as_ptr(),
                    place.as_ptr(),
                    null(),
                    libc::MS_BIND,
                    null(),
                ))?;
            }
        }
        end_with(parent, drops_root)
    };
    // SAFETY: the function only makes system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(prepare) }
}

/// Makes a folder the root of this process, which continues as [`NOBODY`] with the connections that it has. The folder
/// gets a `/tmp`. Returns false, and changes nothing, if the process isn't root.
///
/// # Errors
/// If the kernel refuses a step.
pub fn enter(folder: &Path) -> io::Result<bool> {
    // SAFETY: the call has no arguments.
    if unsafe { libc::geteuid() } != 0 {
        return Ok(false);
    }
    let parent = std::os::unix::process::parent_id();
    std::os::unix::fs::chroot(folder)?;
    std::env::set_current_dir("/")?;
    fs::set_permissions("/", Permissions::from_mode(0o711))?;
    fs::create_dir("/tmp")?;
    std::os::unix::fs::chown("/tmp", Some(NOBODY), None)?;
    end_with(parent, true).map(|()| true)
}

/// Lets this process gain no rights, and end with its parent. Safe after a fork.
fn end_with(parent: u32, drops_root: bool) -> io::Result<()> {
    // SAFETY: the only pointer is null, for an empty list.
    unsafe {
        if drops_root && libc::geteuid() == 0 {
            check(libc::setgroups(0, null()))?;
            check(libc::setgid(GROUP))?;
            check(libc::setuid(NOBODY))?;
        }
        check(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))?;
        // A change of the user clears this setting.
        check(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL))?;
        match libc::getppid().cast_unsigned() == parent {
            true => Ok(()),
            false => Err(io::ErrorKind::Interrupted.into()),
        }
    }
}

fn check(result: i32) -> io::Result<()> {
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Lets a program inherit a descriptor, which must be open until the program has started.
pub fn keep_open(command: &mut Command, fd: std::os::fd::RawFd) {
    // SAFETY: the function makes one system call, without pointers.
    unsafe {
        command.pre_exec(move || match libc::fcntl(fd, libc::F_SETFD, 0) {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_has_its_limits_and_finds_its_folder_without_root() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("own");
        std::fs::create_dir(&folder).unwrap();
        std::fs::write(folder.join("file"), "found\n").unwrap();
        let script =
            format!("id -u; id -G; nice; ulimit -c; cat /proc/self/oom_score_adj {FOLDER}/file");
        let output = limit(
            Command::new("sh").args(["-c", &script]),
            User::Nobody(Some(&folder)),
        )
        .output()
        .unwrap();
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            "65534\n65533\n5\n0\n1000\nfound\n"
        );
        assert!(!Path::new(FOLDER).join("file").exists());
    }

    #[test]
    fn a_program_ends_with_the_thread_that_has_started_it() {
        let start = || limit(Command::new("sleep").arg("600"), User::Same).spawn();
        let mut child = std::thread::spawn(start).join().unwrap().unwrap();
        assert!(!child.wait().unwrap().success());
    }
}
