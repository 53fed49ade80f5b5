//! Errors of the engine, by the way in which a client has to react.

use agent::shared::{LaunchError, PluginError, VolumeError};
use std::io;
use std::path::{Path, PathBuf};

/// Result with this crate's [`Error`] by default.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A refused or failed operation. Clients of Docker read some of the texts, so those have Docker's words.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The object doesn't exist.
    #[error("{0}")]
    NotFound(String),
    /// The request is wrong in any state.
    #[error("{0}")]
    Invalid(String),
    /// The object's state doesn't allow the operation, or a name is taken.
    #[error("{0}")]
    Conflict(String),
    /// The object is predefined or belongs to the cluster.
    #[error("{0}")]
    Forbidden(String),
    /// The node couldn't carry out a valid request.
    #[error("{0}")]
    Failed(String),
    #[error("can't {action} {path}: {source}")]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl Error {
    pub(crate) fn not_running(container: &str) -> Self {
        Self::Conflict(format!("container {container} is not running"))
    }

    pub(crate) fn only_for_cluster(task: &str) -> Self {
        Self::Forbidden(format!(
            "container {task} is a task, which only the cluster starts and changes; use `docker service update`, `scale` or `rm` on a manager"
        ))
    }

    /// Returns a conversion for the error of a file operation.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::Io {
            action,
            path,
            source,
        }
    }
}

impl From<runtime::Error> for Error {
    fn from(error: runtime::Error) -> Self {
        use runtime::Error as Runtime;
        match error {
            // The command `docker` derives its exit code from these words.
            Runtime::Start {
                code: 127, message, ..
            } => Self::Invalid(format!("executable file not found: {message}")),
            Runtime::Start {
                code: 126, message, ..
            } => Self::Invalid(format!("permission denied: {message}")),
            Runtime::InvalidSpec { .. } | Runtime::InvalidSignal(_) => {
                Self::Invalid(error.to_string())
            }
            Runtime::NotFound(id) | Runtime::NotRunning(id) => Self::not_running(&id),
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl From<VolumeError> for Error {
    fn from(error: VolumeError) -> Self {
        match error {
            VolumeError::NotFound(name) => Self::NotFound(format!("get {name}: no such volume")),
            VolumeError::InUse { .. } | VolumeError::HasMount { .. } => {
                Self::Conflict(error.to_string())
            }
            VolumeError::Plugin {
                ref plugin,
                error: PluginError::Absent(_),
                ..
            } => Self::Failed(format!("plugin \"{plugin}\" not found: {error}")),
            VolumeError::Io { .. } | VolumeError::Mount { .. } | VolumeError::Plugin { .. } => {
                Self::Failed(error.to_string())
            }
            _ => Self::Invalid(error.to_string()),
        }
    }
}

impl From<LaunchError> for Error {
    fn from(error: LaunchError) -> Self {
        match error {
            LaunchError::Volume(error) => error.into(),
            LaunchError::Container(_) => Self::Invalid(error.to_string()),
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl From<images::Error> for Error {
    fn from(error: images::Error) -> Self {
        Self::Failed(error.full())
    }
}

/// Runs work on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    support::task::spawn_blocking(work)
        .await
        .map_err(|error| Error::Failed(error.to_string()))?
}
