//! Errors of the engine, by the way in which a client has to react.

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
