//! Start of a container: creates its directory, starts its shim, and waits for the shim's status.

use crate::attach::{self, Attachment};
use crate::cgroup::is_cgroup_v2;
use crate::cgroup_view;
use crate::client::{Runtime, run_blocking};
use crate::container_dir::{CONFIG, ContainerDir, RUNNING, RunningRecord, START, StartRecord};
use crate::device_filter::DeviceFilter;
use crate::error::{Error, IoContext, Result};
use crate::oci;
use crate::passed_fds;
use crate::seccomp;
use crate::shim_protocol::{ATTACH_FD, HELD_FROM, STATUS_FD, parse_status};
use crate::spec::{ContainerSpec, validate};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixListener;
use std::process::Stdio;
use std::time::{Duration, Instant};

/// Maximum duration of a start. Slow disks and many starts at once take long.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A container that was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Started {
    /// First process of the container.
    pub pid: i32,
    /// Time of the start, milliseconds since the epoch.
    pub at_ms: i64,
}

impl Runtime {
    /// Starts a container and returns once its process runs. The root filesystem in `config` must be mounted. The
    /// container's shim keeps the `held` descriptors open as long as it lives.
    ///
    /// # Errors
    /// When the specification is invalid, the id is in use, or the container can't be started. Nothing of the container
    /// remains then.
    pub async fn run(
        &self,
        spec: ContainerSpec,
        config: oci::Spec,
        held: Vec<OwnedFd>,
    ) -> Result<Started> {
        Ok(self.run_attached(spec, config, held, 0).await?.0)
    }

    /// Does the same as [`Self::run`], and returns `attachments` connections that get the output from its first byte on.
    pub async fn run_attached(
        &self,
        spec: ContainerSpec,
        config: oci::Spec,
        held: Vec<OwnedFd>,
        attachments: usize,
    ) -> Result<(Started, Vec<Attachment>)> {
        validate(&spec, &config)?;
        let _permit = self.start_permit(&config).await?;
        let (runtime, id) = (self.clone(), spec.id.clone());
        let config = complete(config, &spec);
        let started = run_blocking(move || runtime.run_now(spec, config, &held, attachments)).await;
        let created = !matches!(started, Err(Error::Exists(_)));
        if started.is_err()
            && created
            && let Err(error) = self.delete(&id).await
        {
            tracing::warn!(container = %id, %error, "can't remove a container whose start failed");
        }
        started
    }

    fn run_now(
        &self,
        mut spec: ContainerSpec,
        mut config: oci::Spec,
        held: &[OwnedFd],
        attachments: usize,
    ) -> Result<(Started, Vec<Attachment>)> {
        let dir = self.container_dir(&spec.id);
        match DirBuilder::new().mode(0o700).create(&dir.0) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                return Err(Error::Exists(spec.id));
            }
            made => made.context(|| format!("can't create {}", dir.0.display()))?,
        }
        spec.log.output.resolve()?;
        let id = spec.id.clone();
        cgroup_view::replace_mount(&mut config, &dir.file("cgroup"), &spec.cgroup())
            .context(|| format!("container {id}: can't create the mount points of its cgroups"))?;
        dir.write(CONFIG, &config)?;
        let start = StartRecord {
            spec,
            held: held.len(),
            has_hooks: config.hooks().is_some(),
            uid: config.process().as_ref().map_or(0, |p| p.user().uid()),
            devices: DeviceFilter::new(&config).filter(|_| is_cgroup_v2()),
        };
        dir.write(START, &start)?;
        let what = || format!("container {id}: can't create its attach socket");
        let (listener, sockets) = attach::listen(&dir, attachments).context(what)?;
        let started = self.start_shim(&id, &dir, held, &listener)?;
        let attachments = sockets
            .into_iter()
            .map(|socket| self.attachment(&id, socket));
        Ok((
            started,
            attachments.collect::<io::Result<_>>().context(what)?,
        ))
    }

    fn start_shim(
        &self,
        id: &str,
        dir: &ContainerDir,
        held: &[OwnedFd],
        listener: &UnixListener,
    ) -> Result<Started> {
        let errors = dir.file("shim.log");
        let stderr =
            File::create(&errors).context(|| format!("can't create {}", errors.display()))?;
        let (mut status, shims_end) =
            io::pipe().context(|| format!("container {id}: can't create a pipe"))?;
        let passed = File::open("/dev/null")
            .and_then(|null| {
                let fixed = [
                    (null.as_raw_fd(), libc::STDIN_FILENO),
                    (shims_end.as_raw_fd(), STATUS_FD),
                    (listener.as_raw_fd(), ATTACH_FD),
                ];
                passed_fds::send(fixed.into_iter().chain(numbered(held)))
            })
            .context(|| format!("container {id}: can't pass descriptors to its shim"))?;
        let mut command = self.shim_command("run", dir);
        command.stdin(passed).stdout(Stdio::null()).stderr(stderr);
        let spawned = command.spawn().map_err(|source| Error::Spawn {
            id: id.to_owned(),
            program: self.shim().program.clone(),
            source,
        });
        let mut child = spawned?;
        drop((command, shims_end));
        let output = read_to_end(&mut status, START_TIMEOUT);
        if output.is_err() {
            // Fails if the process has ended. The caller removes the container with all its processes.
            let _ = child.kill();
        }
        // The child forks the shim and ends.
        let ended = child
            .wait()
            .context(|| format!("container {id}: can't wait for its shim"))?;
        let output =
            output.context(|| format!("container {id}: can't read the status of its shim"))?;
        parse_status(id, "shim", &output, || {
            let errors = fs::read_to_string(&errors).unwrap_or_default();
            format!("{ended}, {}", errors.trim())
        })
        .and_then(|pid| {
            let running: Option<RunningRecord> = dir.read(RUNNING)?;
            Ok(Started {
                pid,
                at_ms: running.map_or(0, |r| r.started_at_ms),
            })
        })
    }
}

/// Adds the settings that the runtime decides: the container's own cgroup, by which its processes are found and removed, and
/// what the shim needs for the terminal and the seccomp filter.
fn complete(mut config: oci::Spec, spec: &ContainerSpec) -> oci::Spec {
    let mut linux = config.linux().clone().unwrap_or_default();
    linux.set_cgroups_path(Some(format!("/{}", spec.cgroup()).into()));
    config.set_linux(Some(linux));
    if let Some(mut process) = config.process().clone() {
        process.set_terminal(Some(spec.tty));
        if spec.seccomp.is_some() {
            seccomp::keep_privilege(&mut process);
        }
        config.set_process(Some(process));
    }
    config
}

/// Reads a pipe until its writer closes it.
pub(crate) fn read_to_end(pipe: &mut io::PipeReader, timeout: Duration) -> io::Result<String> {
    let until = Instant::now() + timeout;
    let mut output = Vec::new();
    let mut buffer = [0; 1024];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let left = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(pipe.as_fd(), PollFlags::POLLIN)], left) {
            Ok(0) => {
                let text = format!("no answer within {} s", timeout.as_secs());
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            Ok(_) => match pipe.read(&mut buffer)? {
                0 => return Ok(String::from_utf8_lossy(&output).into_owned()),
                count => output.extend_from_slice(buffer.get(..count).unwrap_or_default()),
            },
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Pairs the held descriptors with their numbers in the shim.
fn numbered(held: &[OwnedFd]) -> impl Iterator<Item = (RawFd, RawFd)> {
    held.iter()
        .zip(HELD_FROM..)
        .map(|(fd, number)| (fd.as_raw_fd(), number))
}
