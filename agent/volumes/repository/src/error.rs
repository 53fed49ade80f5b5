//! The error of all operations.

use std::io;

use rustic_core::RusticError;
use serde::{Deserialize, Serialize};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub kind: ErrorKind,
    /// Names the cause and the cure. Contains no secret.
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorKind {
    /// The request is invalid.
    Invalid,
    /// The folder, the bucket or the repository is missing, or is another repository.
    NoRepository,
    WrongPassphrase,
    /// The storage refuses the keys or the operation.
    Denied,
    Unreachable,
    ClockSkew,
    /// Another process holds a conflicting lock, or the own lock was lost.
    Locked,
    /// The snapshot, or the path in it, doesn't exist.
    NotFound,
    Damaged,
    /// Any other failure of the storage, such as a full disk.
    Storage,
    /// A file that is saved or restored can't be read or written.
    Files,
    /// The target of a restore lacks room.
    NoSpace,
    /// The child process ended without a result.
    Crashed,
}

impl ErrorKind {
    pub(crate) fn error(self, message: impl Into<String>) -> Error {
        Error {
            kind: self,
            message: message.into(),
        }
    }
}

pub fn damaged(problem: impl std::fmt::Display) -> Error {
    ErrorKind::Damaged.error(format!(
        "the repository is damaged: {problem}; examine it with `restic check`, which names the repair"
    ))
}

/// For damage that [`crate::Prune`] cures. The caller replaces NAME with the repository's name.
pub fn lost(problem: impl std::fmt::Display) -> Error {
    ErrorKind::Damaged.error(format!(
        "the repository has lost data: {problem}; remove the damaged snapshots with `clusterctl repository prune --damaged NAME`"
    ))
}

/// The cure for a full storage.
pub const FREE_SPACE: &str =
    "free space there, or delete a snapshot with `clusterctl repository prune --snapshot ID NAME`";

/// For errors that name their file.
pub fn files(error: io::Error) -> Error {
    ErrorKind::Files.error(error.to_string())
}

/// Failures of the storage and of local files are recorded before they pass through rustic_core,
/// so the remaining ones concern the repository's content.
impl From<Box<RusticError>> for Error {
    fn from(error: Box<RusticError>) -> Self {
        if error.is_incorrect_password() {
            return wrong_passphrase();
        }
        damaged(error.display_log().trim_start_matches("Error: "))
    }
}

pub fn wrong_passphrase() -> Error {
    ErrorKind::WrongPassphrase
        .error("wrong passphrase for the repository: give the one that it was created with")
}
