//! Run directory of a container and the records in it. Records are written to a temporary file and then renamed, so that
//! a reader never sees half of one.

use crate::cgroup;
use crate::device_filter::DeviceFilter;
use crate::error::{Error, IoContext, Result};
use crate::lease::{self, BootMs};
use crate::process::ProcessId;
use crate::spec::ContainerSpec;
use crate::stop_cause::StopCause;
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
/// File with the message of [`crate::Runtime::interrupt`], as plain text. Versions before 0.7.0 show its whole content.
const INTERRUPTED: &str = "interrupted";
/// File with the [`StopCause`] that belongs to [`INTERRUPTED`]. Versions before 0.7.0 neither write nor read it.
const INTERRUPTED_CAUSE: &str = "interrupted.json";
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
    /// Cause that `message` describes. Shims before 0.7.0 record only the message.
    #[serde(default)]
    pub cause: Option<StopCause>,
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

    /// Removes the directory with its content. Succeeds if the directory doesn't exist.
    ///
    /// A start may still run in another thread after its directory was renamed. Its next system call fails, but one that
    /// had already found the directory can add a last file, so the removal is repeated once.
    pub fn remove(&self) -> Result<()> {
        let removed = match fs::remove_dir_all(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                fs::remove_dir_all(&self.0)
            }
            removed => removed,
        };
        match removed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.context(|| format!("can't remove {}", self.0.display())),
        }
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

    /// Records why the daemon stops the container.
    pub fn write_interruption(&self, cause: StopCause, message: &str) -> Result<()> {
        // The cause is written first, so that a reader of the message also finds the cause.
        self.write(INTERRUPTED_CAUSE, &cause)?;
        fs::write(self.file(INTERRUPTED), message)
            .context(|| format!("can't write to {}", self.0.display()))
    }

    /// Reads the exit record. A record without a message gets the message and the cause of an interruption, if there was one.
    pub fn read_exit(&self) -> Result<Option<ExitRecord>> {
        let Some(mut exit) = self.read::<ExitRecord>(EXIT)? else {
            return Ok(None);
        };
        if exit.message.is_none()
            && let Ok(message) = fs::read_to_string(self.file(INTERRUPTED))
        {
            exit.message = Some(message);
            // An unreadable cause must not hide the exit code.
            exit.cause = self.read(INTERRUPTED_CAUSE).ok().flatten();
        }
        Ok(Some(exit))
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes an exit record that ends with these fields, and returns the cause that is read.
    fn cause_of(dir: &ContainerDir, fields: &str) -> Option<StopCause> {
        let record = format!(r#"{{"code":0,"oom_killed":false,"finished_at_ms":1,{fields}}}"#);
        fs::write(dir.file(EXIT), record).unwrap();
        dir.read_exit().unwrap().unwrap().cause
    }

    #[test]
    fn exit_records_of_earlier_and_later_shims_are_read() {
        let folder = tempfile::tempdir().unwrap();
        let dir = ContainerDir(folder.path().into());
        assert_eq!(cause_of(&dir, r#""message":"a""#), None);
        assert_eq!(
            cause_of(&dir, r#""message":"a","cause":"lease_expired""#),
            Some(StopCause::LeaseExpired)
        );
        assert_eq!(
            cause_of(&dir, r#""message":"a","cause":"new""#),
            Some(StopCause::Unknown)
        );
    }

    #[test]
    fn an_interruption_has_its_cause_beside_the_plain_message() {
        let folder = tempfile::tempdir().unwrap();
        let dir = ContainerDir(folder.path().into());
        dir.write_interruption(StopCause::VolumeSnapshot, "stopped")
            .unwrap();
        assert_eq!(
            fs::read_to_string(dir.file(INTERRUPTED)).unwrap(),
            "stopped"
        );
        assert_eq!(
            cause_of(&dir, r#""message":null"#),
            Some(StopCause::VolumeSnapshot)
        );
        assert_eq!(cause_of(&dir, r#""message":"its lease expired""#), None);
    }
}
