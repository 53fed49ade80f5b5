//! Run directory of a container and the records in it. Records are written to a temporary file and then renamed, so that
//! a reader never sees half of one.

use crate::cgroup;
use crate::device_filter::DeviceFilter;
use crate::error::{Error, IoContext, Result};
use crate::lease::{self, BootMs};
use crate::process::ProcessId;
use crate::spec::ContainerSpec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::path::{Path, PathBuf};

/// File of the [`StartRecord`]. Written before the shim starts.
pub(crate) const START: &str = "orders.json";
/// File of the container's OCI configuration. Its name is the OCI specification's.
pub(crate) const CONFIG: &str = "config.json";
/// File of the [`RunningRecord`]. Written by the shim.
pub(crate) const RUNNING: &str = "running.json";
/// File of the [`ExitRecord`]. Written by the shim.
pub(crate) const EXIT: &str = "exit.json";
/// Empty file that marks a container that a [`crate::Freeze`] must thaw.
pub(crate) const FROZEN: &str = "frozen";
/// File with the reason for [`crate::Runtime::interrupt`].
pub(crate) const INTERRUPTED: &str = "interrupted";
/// Directory in which libcontainer keeps its own state.
pub(crate) const LIBCONTAINER_STATE: &str = "oci";

/// Run directory of a container.
#[derive(Debug, Clone)]
pub(crate) struct ContainerDir(pub PathBuf);

/// Input of a container's shim.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StartRecord {
    pub spec: ContainerSpec,
    /// Number of descriptors that the shim holds, from [`crate::shim_protocol::HELD_FROM`] on.
    pub held: usize,
    /// The OCI configuration has hooks.
    #[serde(default)]
    pub has_hooks: bool,
    /// User of the container's first process.
    #[serde(default)]
    pub uid: u32,
    /// Rules for devices with cgroup v2; with v1, libcontainer applies them.
    #[serde(default)]
    pub devices: Option<DeviceFilter>,
}

/// Processes and cgroups of a started container.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct RunningRecord {
    pub shim: ProcessId,
    pub init: ProcessId,
    pub started_at_ms: i64,
    /// Directories of the container's cgroups.
    pub cgroups: Vec<PathBuf>,
    /// The shim's descriptor of the container's terminal or open input.
    #[serde(default)]
    pub stdin: Option<RawFd>,
}

/// Exit status of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExitRecord {
    pub code: i32,
    pub signal: Option<i32>,
    pub oom_killed: bool,
    pub finished_at_ms: i64,
    pub message: Option<String>,
}

impl ContainerDir {
    pub fn file(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Calls `open` with a short path of a file: that of a socket is limited to 108 bytes.
    pub fn with_socket_path<T>(
        &self,
        name: &str,
        open: impl FnOnce(&str) -> io::Result<T>,
    ) -> io::Result<T> {
        let dir = File::open(&self.0)?;
        open(&format!("/proc/self/fd/{}/{name}", dir.as_raw_fd()))
    }

    /// Returns true if the directory exists. Another process may remove it at any time.
    pub fn exists(&self) -> bool {
        is_dir(&self.0)
    }

    /// Returns the last renewal of the node's lease, which is stored beside the containers' directories.
    pub fn lease_renewed(&self) -> Option<BootMs> {
        lease::read_renewal(self.0.parent()?)
    }

    /// Returns the directories below `run_dir` that have the file [`FROZEN`].
    pub fn marked_as_frozen(run_dir: &Path) -> impl Iterator<Item = Self> {
        let entries = fs::read_dir(run_dir).into_iter().flatten().flatten();
        let dirs = entries.map(|entry| Self(entry.path()));
        dirs.filter(|dir| dir.file(FROZEN).exists())
    }

    /// Thaws the container if it has the file [`FROZEN`], and removes the file.
    pub fn thaw_if_marked(&self) {
        // Fails if the container has ended. The mark then goes with the directory.
        if self.thaw_and_keep_mark() {
            let _ = fs::remove_file(self.file(FROZEN));
        }
    }

    /// Thaws the container if it has the file [`FROZEN`]. Returns true on success.
    pub fn thaw_and_keep_mark(&self) -> bool {
        self.file(FROZEN).exists()
            && matches!(
                self.read::<RunningRecord>(RUNNING),
                Ok(Some(running)) if cgroup::freeze(&running.cgroups, false).is_ok()
            )
    }

    /// Reads the exit record. Its message is the reason for an interruption, unless it has its own.
    pub fn read_exit(&self) -> Result<Option<ExitRecord>> {
        Ok(self.read(EXIT)?.map(|exit: ExitRecord| ExitRecord {
            message: (exit.message).or_else(|| fs::read_to_string(self.file(INTERRUPTED)).ok()),
            ..exit
        }))
    }

    /// Reads a record. Returns `None` if its file doesn't exist.
    pub fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let path = self.file(name);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).context(|| format!("can't read {}", path.display())),
        };
        serde_json::from_slice(&bytes)
            .map(Some)
            .map_err(|source| Error::Record { path, source })
    }

    /// Writes a record.
    pub fn write<T: Serialize>(&self, name: &str, value: &T) -> Result<()> {
        let path = self.file(name);
        let bytes = serde_json::to_vec(value).map_err(|source| Error::Record {
            path: path.clone(),
            source,
        })?;
        support::atomic_file::write(&path, &bytes)
            .context(|| format!("can't write {}", path.display()))
    }
}

/// Returns the current time in milliseconds since the epoch.
pub(crate) fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

/// Returns true if `path` is an existing directory.
pub(crate) fn is_dir(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|m| m.is_dir())
}
