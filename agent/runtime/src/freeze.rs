//! Freezes containers for a limited time, so that their files can be copied.
//!
//! The file [`FROZEN`] marks each container that must be thawed. The daemon thaws them. If it ends or is stopped, a
//! watchdog process does (`shim/watchdog.rs`); if both are killed, the next daemon does. The containers' shims take no
//! part, so their release doesn't matter. One freeze exists at a time.

use crate::cgroup;
use crate::client::{Runtime, run_blocking};
use crate::container_dir::{ContainerDir, FROZEN};
use crate::error::{IoContext, Result};
use crate::passed_fds;
use crate::start::{START_TIMEOUT, read_to_end};
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::{Instant, sleep};

/// Time after the limit at which the watchdog thaws. Normally the daemon is first.
const WATCHDOG_DELAY: Duration = Duration::from_millis(200);
/// Interval of the checks while processes finish their system calls.
const POLL: Duration = Duration::from_millis(1);

/// State of a runtime's freezes.
#[derive(Debug, Default)]
pub(crate) struct Freezes {
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Containers of the current freeze. One that is thawed early leaves the set.
    frozen: watch::Sender<BTreeSet<String>>,
    /// Held while a freezer and its mark change.
    changing: Mutex<()>,
}

impl Freezes {
    fn lock(&self) -> MutexGuard<'_, ()> {
        self.changing.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Frozen containers. Dropping it thaws them, except for those that a user has paused.
#[derive(Debug)]
pub struct Freeze {
    runtime: Runtime,
    /// Ids with their cgroups.
    containers: Vec<(String, Vec<PathBuf>)>,
    /// Everything that the containers wrote before this time is in their files.
    pub at: SystemTime,
    /// Begin of the pause.
    pub since: Instant,
    /// End of the limit. The caller should drop the freeze by then.
    pub deadline: Instant,
    /// False if a process was still in a system call at the deadline.
    is_complete: bool,
    _watchdog: Watchdog,
    _turn: OwnedMutexGuard<()>,
}

impl Freeze {
    /// Returns true if all containers have been frozen without a break since [`Runtime::freeze`] returned.
    #[must_use]
    pub fn has_held(&self) -> bool {
        let frozen = self.runtime.0.freezes.frozen.borrow().clone();
        let is_frozen = |(id, cgroups): &(String, Vec<PathBuf>)| {
            frozen.contains(id) && cgroup::is_freezing(cgroups).unwrap_or(false)
        };
        self.is_complete && self.containers.iter().all(is_frozen) && Instant::now() < self.deadline
    }

    fn add(&mut self, id: &str) -> Result<()> {
        let Some(running) = self.runtime.running_if_any(id)? else {
            return Ok(());
        };
        let freezes = &self.runtime.0.freezes;
        let _changing = freezes.lock();
        freezes.frozen.send_modify(|frozen| {
            frozen.insert(id.to_owned());
        });
        self.containers
            .push((id.to_owned(), running.cgroups.clone()));
        let frozen = cgroup::is_freezing(&running.cgroups).and_then(|is_paused| {
            if !is_paused {
                fs::write(self.runtime.container_dir(id).file(FROZEN), "")?;
                cgroup::freeze(&running.cgroups, true)?;
            }
            Ok(())
        });
        match frozen {
            Err(_) if cgroup::processes(&running.cgroups).is_empty() => Ok(()),
            frozen => frozen.context(|| format!("container {id}: can't use the kernel's freezer")),
        }
    }

    /// Returns true once no process of the containers runs. Forgets containers that have ended.
    fn has_settled(&mut self) -> bool {
        let mut has_settled = true;
        self.containers
            .retain(|(_, cgroups)| match cgroup::is_frozen(cgroups) {
                Ok(true) => true,
                Err(_) if cgroup::processes(cgroups).is_empty() => false,
                _ => {
                    has_settled = false;
                    true
                }
            });
        has_settled
    }

    /// Returns true if a container was thawed for a stop or by a user.
    fn is_broken(&self) -> bool {
        let frozen = self.runtime.0.freezes.frozen.borrow();
        self.containers.iter().any(|(id, _)| !frozen.contains(id))
    }
}

impl Drop for Freeze {
    fn drop(&mut self) {
        let freezes = &self.runtime.0.freezes;
        let _changing = freezes.lock();
        for (id, _) in &self.containers {
            self.runtime.container_dir(id).thaw_if_marked();
        }
        freezes.frozen.send_replace(BTreeSet::new());
    }
}

/// The process that thaws at the limit, and when `_pipe` closes.
#[derive(Debug)]
struct Watchdog {
    child: Child,
    _pipe: io::PipeWriter,
}

impl Watchdog {
    /// Returns once the process has left the daemon's session and cgroup.
    fn start(runtime: &Runtime, limit: Duration) -> io::Result<Self> {
        let (input, pipe) = io::pipe()?;
        let (mut status, output) = io::pipe()?;
        let passed = passed_fds::send([
            (input.as_raw_fd(), libc::STDIN_FILENO),
            (output.as_raw_fd(), crate::shim_protocol::STATUS_FD),
        ])?;
        let mut command =
            runtime.shim_command("watchdog", &ContainerDir(runtime.run_dir().to_owned()));
        let limit_ms = limit.saturating_add(WATCHDOG_DELAY).as_millis();
        command.arg(limit_ms.to_string()).stdin(passed);
        let child = command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        drop((command, output));
        let watchdog = Self { child, _pipe: pipe };
        match read_to_end(&mut status, START_TIMEOUT)?.starts_with("ok") {
            true => Ok(watchdog),
            false => Err(io::Error::other("it has ended")),
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // Otherwise it could thaw the next freeze. Both calls fail only if it has been reaped.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Runtime {
    /// Freezes containers for at most `limit`, after an earlier freeze has ended. Leaves out those that don't run. Ask
    /// [`Freeze::has_held`] after the work: stops, signals, expired leases and users end a freeze early.
    ///
    /// # Errors
    /// When the watchdog can't start, or the kernel has no freezer.
    pub async fn freeze(&self, ids: &[String], limit: Duration) -> Result<Freeze> {
        let turn = self.0.freezes.turn.clone().lock_owned().await;
        let runtime = self.clone();
        let watchdog = run_blocking(move || {
            Watchdog::start(&runtime, limit)
                .context(|| "can't start the process that thaws containers".to_owned())
        })
        .await?;
        let since = Instant::now();
        let mut freeze = Freeze {
            runtime: self.clone(),
            containers: Vec::new(),
            at: SystemTime::now(),
            since,
            deadline: since + limit,
            is_complete: false,
            _watchdog: watchdog,
            _turn: turn,
        };
        ids.iter().try_for_each(|id| freeze.add(id))?;
        while Instant::now() < freeze.deadline && !freeze.is_broken() {
            if freeze.has_settled() {
                freeze.is_complete = true;
                break;
            }
            sleep(POLL).await;
        }
        Ok(freeze)
    }

    /// Runs `work` once a container is not part of a freeze, with a time limit that doesn't count freezes. Returns its
    /// result if it has ended in time, and true if a freeze has interrupted it.
    pub async fn timeout_outside_freezes<T>(
        &self,
        id: &str,
        mut limit: Duration,
        work: impl Future<Output = T>,
    ) -> (Option<T>, bool) {
        let mut frozen = self.0.freezes.frozen.subscribe();
        // The sender lives as long as the runtime.
        let _ = frozen.wait_for(|frozen| !frozen.contains(id)).await;
        let mut was_frozen = false;
        tokio::pin!(work);
        loop {
            let (is_frozen, since) = (frozen.borrow_and_update().contains(id), Instant::now());
            was_frozen |= is_frozen;
            tokio::select! {
                biased;
                _ = frozen.changed() => {}
                result = &mut work => return (Some(result), was_frozen),
                () = sleep(limit), if !is_frozen => return (None, was_frozen),
            }
            if !is_frozen {
                limit = limit.saturating_sub(since.elapsed());
            }
        }
    }

    /// Pauses or continues a container for a user or a stop. A pause outlasts the current freeze; continuing breaks it.
    pub(crate) fn set_freezer(
        &self,
        id: &str,
        cgroups: &[PathBuf],
        paused: bool,
    ) -> io::Result<()> {
        let freezes = &self.0.freezes;
        let _changing = freezes.lock();
        if !paused {
            freezes.frozen.send_if_modified(|frozen| frozen.remove(id));
        }
        cgroup::freeze(cgroups, paused)?;
        // Usually there is none.
        let _ = fs::remove_file(self.container_dir(id).file(FROZEN));
        Ok(())
    }
}
