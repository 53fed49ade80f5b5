//! Operations on existing containers: list, wait, signal, stop and delete.

use crate::aborted_start;
use crate::cgroup;
use crate::client::{Runtime, run_blocking};
use crate::container_dir::{
    ContainerDir, ExitRecord, FROZEN, RUNNING, RunningRecord, START, StartRecord, is_dir, now_ms,
};
use crate::error::{Error, IoContext, Result};
use crate::process::Delivery;
use crate::process::ProcessId;
use crate::shim_protocol::HELD_FROM;
use crate::signal::Signal;
use crate::spec::validate_id;
use crate::stop_cause::StopCause;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::{OwnedFd, RawFd};
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;

/// Maximum wait for killed processes to end.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Default time in milliseconds between the stop signal and SIGKILL.
const STOP_GRACE_MS: u64 = 10_000;

/// Stop signal of a running container.
#[derive(Debug, Clone, Copy)]
pub struct StopSignal {
    pub signal: Signal,
    /// Id on the node of the container's PID 1.
    pub pid: i32,
    pub delivery: Delivery,
}

/// Exit status of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExitStatus {
    /// Exit code; 128 + signal if a signal killed the container.
    pub code: i32,
    /// Signal that killed the container.
    pub signal: Option<i32>,
    /// True if the kernel killed a process of the container because memory ran out.
    pub oom_killed: bool,
    /// End of the container, milliseconds since the epoch.
    pub finished_at_ms: i64,
    /// Reason for the end, if there is one beyond the exit code.
    pub message: Option<String>,
    /// Cause that `message` describes. `None` without a message, or if a version before 0.7.0 has recorded the message.
    pub cause: Option<StopCause>,
}

/// State of a container, as its run directory records it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerState {
    /// Id of the container.
    pub id: String,
    /// First process of the container, while its shim lives.
    pub pid: Option<i32>,
    /// Start of the container, milliseconds since the epoch.
    pub started_at_ms: Option<i64>,
    /// Exit status, once the container has ended.
    pub exit: Option<ExitStatus>,
    /// Labels from the container's [`crate::ContainerSpec`].
    pub labels: BTreeMap<String, String>,
}

impl From<ExitRecord> for ExitStatus {
    fn from(exit: ExitRecord) -> Self {
        Self {
            code: exit.code,
            signal: exit.signal,
            oom_killed: exit.oom_killed,
            finished_at_ms: exit.finished_at_ms,
            message: exit.message,
            cause: exit.cause,
        }
    }
}

impl Runtime {
    /// Lists all containers that have a run directory, running or not.
    ///
    /// # Errors
    /// When the run directory can't be read.
    pub async fn list(&self) -> Result<Vec<ContainerState>> {
        let runtime = self.clone();
        run_blocking(move || {
            let dir = runtime.run_dir();
            let entries = fs::read_dir(dir).context(|| format!("can't read {}", dir.display()))?;
            let mut list = Vec::new();
            for entry in entries {
                let entry = entry.context(|| format!("can't read {}", dir.display()))?;
                let Some(id) = entry.file_name().to_str().map(str::to_owned) else {
                    continue;
                };
                if validate_id(&id).is_ok() && is_dir(&entry.path()) {
                    list.push(runtime.state(id));
                }
            }
            Ok(list)
        })
        .await
    }

    fn state(&self, id: String) -> ContainerState {
        let dir = self.container_dir(&id);
        // An unreadable record counts as missing.
        let start = dir.read::<StartRecord>(START).ok().flatten();
        let running = dir.read::<RunningRecord>(RUNNING).ok().flatten();
        let exit = dir.read_exit().ok().flatten();
        ContainerState {
            id,
            started_at_ms: running.as_ref().map(|r| r.started_at_ms),
            pid: running.filter(|r| r.shim.exists()).map(|r| r.init.pid),
            exit: exit.map(Into::into),
            labels: start.map(|s| s.spec.labels).unwrap_or_default(),
        }
    }

    /// Waits until a container has ended. Kills the container if its shim was killed.
    ///
    /// # Errors
    /// When the container doesn't exist, or its records can't be read.
    pub async fn wait(&self, id: &str) -> Result<ExitStatus> {
        let running = self.running(id)?;
        if let Some(exit) = self.exit_status(id).await? {
            return Ok(exit);
        }
        // Without its shim, nobody reads the container's output or records its end.
        self.kill_all(id, &running).await?;
        let code = 128 + libc::SIGKILL;
        Ok(ExitStatus {
            code,
            signal: Some(libc::SIGKILL),
            oom_killed: false,
            finished_at_ms: now_ms(),
            message: Some("its shim process was killed, so the container was, too".into()),
            cause: Some(StopCause::ShimKilled),
        })
    }

    /// Waits until a container's shim has ended, and returns the status that it has recorded. Changes nothing, and fails
    /// like [`Self::wait`].
    pub async fn exit_status(&self, id: &str) -> Result<Option<ExitStatus>> {
        wait_for_exit(self.running(id)?.shim)
            .await
            .context(|| format!("container {id}: can't watch its shim"))?;
        Ok(self.container_dir(id).read_exit()?.map(Into::into))
    }

    async fn kill_all(&self, id: &str, running: &RunningRecord) -> Result<()> {
        let what = || format!("can't kill container {id}");
        running.init.signal(libc::SIGKILL).context(what)?;
        // A paused process handles no signal. Fails if the container has ended.
        let _ = self.set_freezer(id, &running.cgroups, false);
        let end = tokio::time::Instant::now() + KILL_TIMEOUT;
        while cgroup::kill(&running.cgroups) > 0 && tokio::time::Instant::now() < end {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Sends a signal to a container's first process.
    ///
    /// # Errors
    /// When the container doesn't exist, or doesn't run.
    pub async fn signal(&self, id: &str, signal: Signal) -> Result<()> {
        let running = self.running(id)?;
        running
            .init
            .signal(signal.number())
            .context(|| format!("can't send {signal} to container {id}"))?;
        if self.container_dir(id).file(FROZEN).exists() {
            // A frozen process handles no signal. Fails if the container has ended.
            let _ = self.set_freezer(id, &running.cgroups, false);
        }
        Ok(())
    }

    /// Stops a container with its own signal and grace period. Its exit status gets `cause` and `message`, also for
    /// the next daemon.
    ///
    /// # Errors
    /// Like [`Self::stop`].
    pub async fn interrupt(&self, id: &str, cause: StopCause, message: &str) -> Result<()> {
        self.running(id)?;
        let (dir, grace) = (self.container_dir(id), self.stop_grace(id)?);
        dir.write_interruption(cause, message)?;
        self.stop(id, None, grace).await.map(drop)
    }

    fn stop_grace(&self, id: &str) -> Result<Duration> {
        let start: Option<StartRecord> = self.container_dir(id).read(START)?;
        let grace = start.and_then(|start| start.spec.stop_grace_ms);
        Ok(Duration::from_millis(grace.unwrap_or(STOP_GRACE_MS)))
    }

    fn own_signal(&self, id: &str) -> Result<Signal> {
        let start: Option<StartRecord> = self.container_dir(id).read(START)?;
        Ok(start
            .and_then(|start| start.spec.stop_signal)
            .unwrap_or(Signal::TERM))
    }

    /// Returns a container's stop signal, and what would happen to that signal now.
    ///
    /// # Errors
    /// When the container doesn't run.
    pub fn stop_signal(&self, id: &str) -> Result<StopSignal> {
        let signal = self.own_signal(id)?;
        let first = self.running(id)?.init;
        let start: Option<StartRecord> = self.container_dir(id).read(START)?;
        let delivery = if start.is_some_and(|start| start.spec.init) {
            Delivery::Received
        } else {
            first
                .delivery(signal.number())
                .unwrap_or(Delivery::Received)
        };
        Ok(StopSignal {
            signal,
            pid: first.pid,
            delivery,
        })
    }

    /// Sends the stop signal to a container, and kills it if it still runs after `grace`. `signal` overrides the stop signal
    /// of the container's specification.
    ///
    /// # Errors
    /// When the container doesn't exist, or can't be killed.
    pub async fn stop(
        &self,
        id: &str,
        signal: Option<Signal>,
        grace: Duration,
    ) -> Result<ExitStatus> {
        let running = self.running(id)?;
        let signal = signal.map_or_else(|| self.own_signal(id), Ok)?;
        running
            .init
            .signal(signal.number())
            .context(|| format!("can't send {signal} to container {id}"))?;
        // A paused process handles no signal. Fails if the container has ended.
        let _ = self.set_freezer(id, &running.cgroups, false);
        if let Ok(ended) = tokio::time::timeout(grace, self.wait(id)).await {
            return ended;
        }
        running
            .init
            .signal(libc::SIGKILL)
            .context(|| format!("can't kill container {id}"))?;
        match tokio::time::timeout(KILL_TIMEOUT, self.wait(id)).await {
            Ok(ended) => ended,
            Err(_) => Err(Error::Io {
                what: format!("container {id} still runs after SIGKILL"),
                source: io::ErrorKind::TimedOut.into(),
            }),
        }
    }

    /// Stops and removes all containers, each with its own signal and grace period, and returns the errors. A container stops
    /// once those have ended that `clients` lists for it; that must not form a circle.
    ///
    /// For the shutdown of the machine, while no daemon runs. The next one finds no container, as after a reboot, and doesn't
    /// take their end for success.
    ///
    /// # Errors
    /// When the run directory can't be read.
    pub async fn stop_all(&self, clients: &BTreeMap<String, Vec<String>>) -> Result<Vec<Error>> {
        let mut running = self.list().await?;
        running.retain(|container| container.pid.is_some());
        // Each stop holds its sender until it ends, also with an error.
        let ends: BTreeMap<String, watch::Sender<()>> = running
            .into_iter()
            .map(|container| (container.id, watch::Sender::new(())))
            .collect();
        let mut stops = tokio::task::JoinSet::new();
        for (id, end) in &ends {
            let grace = self.stop_grace(id)?;
            let own_clients = clients.get(id).into_iter().flatten();
            let client_ends: Vec<watch::Receiver<()>> = own_clients
                .filter_map(|client| ends.get(client))
                .map(watch::Sender::subscribe)
                .collect();
            let runtime = self.clone();
            let id = id.clone();
            let end = end.clone();
            stops.spawn(async move {
                for mut client_end in client_ends {
                    let _ = client_end.changed().await;
                }
                runtime.stop(&id, None, grace).await?;
                drop(end);
                runtime.delete(&id).await
            });
        }
        drop(ends);
        let stopped = stops.join_all().await;
        Ok(stopped.into_iter().filter_map(Result::err).collect())
    }

    /// Removes a container with its run directory and cgroups, and kills it if it runs. Succeeds if the container doesn't
    /// exist.
    ///
    /// # Errors
    /// When a part could not be removed.
    pub async fn delete(&self, id: &str) -> Result<()> {
        validate_id(id)?;
        let dir = self.container_dir(id);
        let running = dir.read::<RunningRecord>(RUNNING).ok().flatten();
        if let Some(running) = &running {
            self.kill_all(id, running).await?;
            // The shim writes the exit record, removes the container's mounts and cgroups, and ends.
            let ended = tokio::time::timeout(KILL_TIMEOUT, wait_for_exit(running.shim)).await;
            if ended.is_err() {
                running
                    .shim
                    .signal(libc::SIGKILL)
                    .context(|| format!("can't kill the shim of container {id}"))?;
            }
        }
        let id = id.to_owned();
        run_blocking(move || remove(&id, dir, running)).await
    }

    /// Duplicates the descriptors that a container's shim holds, in the order in which [`Runtime::run`] received them.
    ///
    /// # Errors
    /// When the container doesn't exist, or its shim has ended.
    pub async fn held_fds(&self, id: &str) -> Result<Vec<OwnedFd>> {
        let running = self.running(id)?;
        let start: Option<StartRecord> = self.container_dir(id).read(START)?;
        let held = start.map_or(0, |s| s.held);
        (0..held)
            .map(|n| {
                let number = HELD_FROM + RawFd::try_from(n).unwrap_or(0);
                running
                    .shim
                    .duplicate_fd(number)
                    .context(|| format!("container {id}: can't duplicate a descriptor of its shim"))
            })
            .collect()
    }
}

/// Removes the remains of a container that has ended, or whose start was aborted (`running` is `None`).
fn remove(id: &str, dir: ContainerDir, running: Option<RunningRecord>) -> Result<()> {
    let (dir, ended) = match running {
        Some(running) => (dir, cgroup::remove(&running.cgroups)),
        None => match aborted_start::move_away(&dir.0)? {
            Some(moved) => {
                let ended = aborted_start::kill_processes(&moved, KILL_TIMEOUT);
                (moved, ended)
            }
            None => return Ok(()),
        },
    };
    ended
        .and_then(|()| dir.remove())
        .map_err(|error| Error::Teardown {
            id: id.to_owned(),
            errors: vec![error.to_string()],
        })
}

async fn wait_for_exit(process: ProcessId) -> io::Result<()> {
    if let Some(fd) = process.pidfd()? {
        // SAFETY: the descriptor is open, and the AsyncFd owns it until it is dropped.
        let registered =
            unsafe { AsyncFd::register_with_interest(fd, tokio::io::Interest::READABLE) };
        // A pidfd becomes readable when its process ends.
        drop(registered.map_err(io::Error::from)?.readable().await?);
    }
    Ok(())
}
