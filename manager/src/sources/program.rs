//! Runs the programs of a source. None outlives the future that waits for it.

use api::message;
use api::model::Message;
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{PermissionsExt, fchown};
use std::process::Stdio;
use std::time::Duration;
use support::child::{NOBODY, User, limit, start_lasting};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// Variables of the daemon that the programs get.
const PASSED: [&str; 9] = [
    "PATH",
    "SSL_CERT_FILE",
    "GIT_SSL_CAINFO",
    "http_proxy",
    "https_proxy",
    "no_proxy",
    "HTTPS_PROXY",
    "NO_PROXY",
    "TMPDIR",
];
const OUTPUT_BYTES_MAX: u64 = 64 << 20;
const ERROR_BYTES_MAX: u64 = 16 << 10;

/// A process in a group of its own, which is killed when this is dropped.
pub(crate) struct Group(pub Child);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(id) = self.0.id() {
            // The group may have ended meanwhile.
            let _ = killpg(Pid::from_raw(id.cast_signed()), Signal::SIGKILL);
        }
    }
}

/// Returns a limited command with pipes for its output, and without the daemon's other variables.
pub(crate) fn command(program: impl AsRef<OsStr>, user: User<'_>) -> Command {
    let mut command = Command::new(program);
    limit(command.as_std_mut(), user);
    let passed = PASSED
        .iter()
        .filter_map(|name| Some((name, std::env::var_os(name)?)));
    command
        .env_clear()
        .envs(passed)
        .current_dir("/")
        .process_group(0);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

pub(crate) fn start(mut command: Command) -> Result<Group, Message> {
    let name = command.as_std().get_program().display().to_string();
    let runtime = tokio::runtime::Handle::current();
    let started = start_lasting(move || {
        let _entered = runtime.enter();
        command.spawn()
    });
    started.map(Group).map_err(|error| {
        message!(
            "{name} can't be started on the leader ({error})";
            "install the packages git and openssh-client on all managers"
        )
    })
}

/// Returns the start of a pipe's content, and reads the rest.
pub(crate) async fn read(pipe: Option<impl AsyncRead + Unpin>, bytes_max: u64) -> String {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        // The exit status shows a failure.
        let _ = (&mut pipe).take(bytes_max).read_to_end(&mut bytes).await;
        let _ = tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await;
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the output of a command. `explain` gets the words of its failure.
pub(crate) async fn output(
    command: Command,
    time: Duration,
    explain: impl FnOnce(&str) -> Message,
) -> Result<String, Message> {
    let mut group = start(command)?;
    let (out, errors) = (group.0.stdout.take(), group.0.stderr.take());
    let ended = timeout(time, async {
        let (out, errors) =
            tokio::join!(read(out, OUTPUT_BYTES_MAX), read(errors, ERROR_BYTES_MAX));
        (group.0.wait().await, out, errors)
    });
    let words = match ended.await {
        Ok((Ok(status), out, _)) if status.success() => return Ok(out),
        Ok((_, _, errors)) => {
            // ssh's warning about a server without a post-quantum key exchange would leave no room for the cause.
            let lines = errors.lines().filter(|line| !line.starts_with("** "));
            Vec::from_iter(lines.flat_map(str::split_whitespace)).join(" ")
        }
        Err(_) => format!("no result within {} s", time.as_secs()),
    };
    Err(explain(&api::text::inert(&api::text::printable_within(
        &words, 300,
    ))))
}

/// A file in memory for programs of [`User::Nobody`].
pub(crate) struct MemoryFile(File);

impl MemoryFile {
    pub fn new(text: &str) -> Result<Self, Message> {
        let create = || {
            let mut file = File::from(memfd_create(c"source", MFdFlags::MFD_CLOEXEC)?);
            file.set_permissions(Permissions::from_mode(0o600))?;
            if nix::unistd::geteuid().is_root() {
                fchown(&file, Some(NOBODY), None)?;
            }
            file.write_all(text.as_bytes())?;
            io::Result::Ok(Self(file))
        };
        create().map_err(|error| message!("a key can't be passed to ssh: {error}"))
    }

    /// Leaves the file open in a program, and returns the number of its descriptor.
    pub fn pass_to(&self, command: &mut Command) -> RawFd {
        let fd = self.0.as_raw_fd();
        support::child::keep_open(command.as_std_mut(), fd);
        fd
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_outlasts_the_thread_of_its_caller() {
        let mut cat = command("cat", User::Same);
        cat.stdin(Stdio::piped());
        let runtime = tokio::runtime::Handle::current();
        let caller = std::thread::spawn(move || {
            let _entered = runtime.enter();
            (start(cat).unwrap(), nix::unistd::gettid())
        });
        let (mut group, thread) = caller.join().unwrap();
        // The kernel sends the signal after `join` has returned.
        while std::path::Path::new(&format!("/proc/self/task/{thread}")).exists() {
            tokio::task::yield_now().await;
        }
        assert!(group.0.wait().await.unwrap().success());
    }

    #[tokio::test]
    async fn a_warning_of_ssh_is_no_part_of_a_failure() {
        let mut ssh = command("sh", User::Same);
        ssh.args([
            "-c",
            r"printf '** WARNING: %0300d\r\nno such\nkey\n' 0 >&2; false",
        ]);
        let failure = output(ssh, Duration::from_secs(600), |words| words.into()).await;
        assert_eq!(failure, Err("no such key".into()));
    }
}
