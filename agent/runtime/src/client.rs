//! Access of the daemon to its containers: settings, and paths in the run directory. Other modules add the operations.

use crate::container_dir::{ContainerDir, RUNNING, RunningRecord};
use crate::error::{Error, IoContext, Result};
use crate::freeze::Freezes;
use crate::lease::{self, BootMs};
use crate::read_only_program::ReadOnlyProgram;
use crate::spec::validate_id;
use crate::start_hold::Held;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};

/// Maximum number of containers that start at the same time. Others wait.
pub(crate) const STARTS_MAX: usize = 8;
/// Maximum number of logs that are read at the same time. Others are refused.
const LOG_READERS_MAX: usize = 256;

/// Program that becomes a shim.
#[derive(Debug, Clone)]
pub struct ShimCommand {
    /// Path of the program.
    pub program: PathBuf,
    /// Arguments that make the program call [`crate::shim_main`] with the arguments after them.
    pub args: Vec<String>,
}

/// Settings of a [`Runtime`].
#[derive(Debug, Clone)]
pub struct RuntimeConfig {
    /// Parent of the containers' directories. It must be on a tmpfs, so that a reboot empties it.
    pub run_dir: PathBuf,
    /// Program to start for each container.
    pub shim: ShimCommand,
}

impl RuntimeConfig {
    /// Creates the settings.
    #[must_use]
    pub fn new(run_dir: PathBuf, shim: ShimCommand) -> Self {
        Self { run_dir, shim }
    }
}

/// The containers of this node. Clones are cheap and share their state.
#[derive(Debug, Clone)]
pub struct Runtime(pub(crate) Arc<Shared>);

#[derive(Debug)]
pub(crate) struct Shared {
    config: RuntimeConfig,
    shim_program: ReadOnlyProgram,
    pub start_permits: Semaphore,
    pub log_reader_permits: Arc<Semaphore>,
    pub freezes: Freezes,
    /// Folders on which no container may start.
    pub held_folders: watch::Sender<Vec<Arc<Held>>>,
}

impl Runtime {
    /// Opens the run directory, and creates it if necessary.
    ///
    /// # Errors
    /// When the directory can't be created, or the shim's program can't be read.
    pub fn new(config: RuntimeConfig) -> Result<Self> {
        let dir = &config.run_dir;
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .context(|| format!("can't create {}", dir.display()))?;
        let program = &config.shim.program;
        let shim_program = ReadOnlyProgram::open(program)
            .context(|| format!("can't make a read-only copy of {}", program.display()))?;
        // Left by a daemon that was killed together with its watchdog.
        ContainerDir::marked_as_frozen(dir).for_each(|dir| dir.thaw_if_marked());
        Ok(Self(Arc::new(Shared {
            freezes: Freezes::default(),
            held_folders: watch::Sender::default(),
            shim_program,
            start_permits: Semaphore::new(STARTS_MAX),
            log_reader_permits: Arc::new(Semaphore::new(LOG_READERS_MAX)),
            config,
        })))
    }

    pub(crate) fn container_dir(&self, id: &str) -> ContainerDir {
        ContainerDir(self.0.config.run_dir.join(id))
    }

    pub(crate) fn run_dir(&self) -> &Path {
        &self.0.config.run_dir
    }

    pub(crate) fn shim(&self) -> &ShimCommand {
        &self.0.config.shim
    }

    /// Returns the command that starts the shim process `kind` for a container.
    pub(crate) fn shim_command(&self, kind: &str, dir: &ContainerDir) -> Command {
        let mut command = Command::new(self.0.shim_program.path());
        command
            .arg0(&self.shim().program)
            .args(&self.shim().args)
            .arg(kind)
            .arg(&dir.0)
            .current_dir("/")
            .env_clear();
        command
    }

    /// Returns the record of a container that was started.
    pub(crate) fn running(&self, id: &str) -> Result<RunningRecord> {
        validate_id(id)?;
        let dir = self.container_dir(id);
        if !dir.exists() {
            return Err(Error::NotFound(id.to_owned()));
        }
        dir.read(RUNNING)?
            .ok_or_else(|| Error::NotRunning(id.to_owned()))
    }

    /// Does the same as [`Self::running`], and returns `None` for a container that doesn't exist or wasn't started.
    pub(crate) fn running_if_any(&self, id: &str) -> Result<Option<RunningRecord>> {
        validate_id(id)?;
        self.container_dir(id).read(RUNNING)
    }

    /// Renews the node's lease as of `at`, a time of [`lease::boot_ms`].
    ///
    /// # Errors
    /// When the lease file can't be written. The previous renewal then stays in effect.
    pub fn renew_lease(&self, at: BootMs) -> Result<()> {
        lease::write_renewal(self.run_dir(), at)
    }

    /// Returns the last renewal of the node's lease.
    #[must_use]
    pub fn lease_renewed(&self) -> Option<BootMs> {
        lease::read_renewal(self.run_dir())
    }
}

/// Runs blocking work on a thread of tokio's blocking pool.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    match support::task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(error) => Err(Error::Io {
            what: "a blocking operation failed".into(),
            source: io::Error::other(error),
        }),
    }
}
