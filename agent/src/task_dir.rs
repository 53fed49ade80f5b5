//! Files that this node keeps for a task or a single container, below `<state>/containers/<id>`.

use std::fmt::Display;
use std::path::{Path, PathBuf};

/// Directory of a task.
#[derive(Debug, Clone)]
pub struct TaskDir(PathBuf);

impl TaskDir {
    /// Returns the directory of a task below `containers`, the parent of all tasks' directories.
    #[must_use]
    pub fn new(containers: &Path, id: impl Display) -> Self {
        Self(containers.join(id.to_string()))
    }

    /// Returns the directory itself.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the directory of the mounted image, with its writable layer and its `rootfs`.
    #[must_use]
    pub fn image_mount(&self) -> PathBuf {
        self.0.join("root")
    }

    /// Returns the container's root file system.
    #[must_use]
    pub fn rootfs(&self) -> PathBuf {
        self.image_mount().join("rootfs")
    }

    /// Returns the container's writable layer.
    #[must_use]
    pub fn upper(&self) -> PathBuf {
        self.image_mount().join("upper")
    }

    /// Returns the directory of the container's log.
    #[must_use]
    pub fn log_dir(&self) -> PathBuf {
        self.0.join("log")
    }

    /// Returns the container's log file. It outlives the container, for `service logs`.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.log_dir().join("container.log")
    }

    /// Returns the file that marks a started task. It is empty until the task has ended, and then contains the result.
    #[must_use]
    pub fn start_marker(&self) -> PathBuf {
        self.0.join("begun")
    }

    /// Returns the file with the id of the task's image. While it exists, the image is in use.
    #[must_use]
    pub fn image_id(&self) -> PathBuf {
        self.0.join("image")
    }

    /// Returns the file with the id of the task's service, by which logs are found and removed.
    #[must_use]
    pub fn service_id(&self) -> PathBuf {
        self.0.join("service")
    }

    /// Returns the directory of the files that are mounted over the image's `/etc`.
    #[must_use]
    pub fn etc(&self) -> PathBuf {
        self.0.join("etc")
    }

    /// Returns the mount point of the file system in memory that contains the task's secrets and configs.
    #[must_use]
    pub fn secrets(&self) -> PathBuf {
        self.0.join("secrets")
    }

    /// Returns the file with the names of the volumes that the task uses.
    #[must_use]
    pub fn named_volumes(&self) -> PathBuf {
        self.0.join("named-volumes")
    }

    /// Returns the directory of the task's anonymous volumes.
    #[must_use]
    pub fn volumes(&self) -> PathBuf {
        self.0.join("volumes")
    }
}
