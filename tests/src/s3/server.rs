//! Runs `rclone serve s3` and restic. The tests of the crate `repository` include this file too.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::Signal;
use tempfile::TempDir;

pub const ACCESS_KEY: &str = "test-access-key";
pub const SECRET_KEY: &str = "test-secret-key";
pub const BUCKET: &str = "backups";

/// Returns the path of `restic` or `rclone`.
pub fn tool(name: &str) -> Result<PathBuf> {
    let program = std::env::current_exe()?;
    let in_target = |folder: &Path| folder.join("peers/bin").join(name);
    (program.ancestors().map(in_target))
        .find(|path| path.is_file())
        .with_context(|| format!("{name} is missing: fetch it with `tests/setup/backup-tools`"))
}

/// Runs restic on a repository in a folder or on an [`S3Server`], and returns its output.
pub fn restic(location: &str, passphrase: &str, arguments: &[&str]) -> Result<String> {
    let output = Command::new(tool("restic")?)
        .env_clear()
        .env("RESTIC_PASSWORD", passphrase)
        .env("AWS_ACCESS_KEY_ID", ACCESS_KEY)
        .env("AWS_SECRET_ACCESS_KEY", SECRET_KEY)
        .args(["--no-cache", "--repo", location])
        .args(arguments)
        .stdin(Stdio::null())
        .output()?;
    let [stdout, stderr] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    ensure!(
        output.status.success(),
        "restic {arguments:?} failed: {stdout}{stderr}"
    );
    Ok(stdout.into_owned())
}

/// A server with the bucket [`BUCKET`]. It ends when it is dropped, or with the thread that started it.
pub struct S3Server {
    process: Child,
    folder: TempDir,
    endpoint: String,
}

impl S3Server {
    pub fn on_loopback() -> Result<Self> {
        Self::listen(Ipv4Addr::LOCALHOST, &[])
    }

    /// Starts a server on a free port. `options` are further options of `rclone serve s3`.
    pub fn listen(address: Ipv4Addr, options: &[&str]) -> Result<Self> {
        let folder = TempDir::with_prefix_in("s3-", "/var/tmp")?;
        fs::create_dir_all(folder.path().join("buckets").join(BUCKET))?;
        let log = folder.path().join("log");
        let mut command = Command::new(tool("rclone")?);
        command
            .env_clear()
            .current_dir(folder.path())
            .args(["serve", "s3", "buckets", "--config=", "--cache-dir=cache"])
            .arg(format!("--addr={address}:0"))
            .arg(format!("--auth-key={ACCESS_KEY},{SECRET_KEY}"))
            .args(options)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(&log)?);
        // SAFETY: the closure makes one system call, which is safe after a fork.
        unsafe { command.pre_exec(|| Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?)) };
        let mut server = Self {
            process: command.spawn()?,
            folder,
            endpoint: String::new(),
        };
        let end = Instant::now() + Duration::from_mins(1);
        loop {
            let text = fs::read_to_string(&log)?;
            let mut words = text.split(['[', ']', ' ', '\n']);
            if let Some(url) = words.find(|word| word.contains(&format!("://{address}:"))) {
                server.endpoint = url.trim_end_matches('/').to_owned();
                return Ok(server);
            }
            if Instant::now() > end || server.process.try_wait()?.is_some() {
                bail!("rclone did not start: {text}");
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns the location of the repository `prefix`.
    #[must_use]
    pub fn location(&self, prefix: &str) -> String {
        format!("s3:{}/{BUCKET}/{prefix}", self.endpoint)
    }

    /// Returns the folder in which the server keeps the repository `prefix`. The server caches listings, so change nothing there.
    #[must_use]
    pub fn folder(&self, prefix: &str) -> PathBuf {
        self.folder.path().join("buckets").join(BUCKET).join(prefix)
    }

    /// Runs `work` while the server accepts connections, but answers nothing.
    #[allow(
        dead_code,
        reason = "the tests of the crate `repository` include this file too"
    )]
    pub fn while_silent<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let pid = nix::unistd::Pid::from_raw(self.process.id().cast_signed());
        nix::sys::signal::kill(pid, Signal::SIGSTOP)?;
        let result = work();
        nix::sys::signal::kill(pid, Signal::SIGCONT)?;
        result
    }

    /// Runs [`restic`] on the repository `prefix`.
    pub fn restic(&self, prefix: &str, passphrase: &str, arguments: &[&str]) -> Result<String> {
        restic(&self.location(prefix), passphrase, arguments)
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
