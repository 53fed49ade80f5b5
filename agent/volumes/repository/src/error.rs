//! The error of all operations.

use message::Message;
use message::advice;
use std::io;

use rustic_core::RusticError;
use serde::{Deserialize, Serialize};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{}", self.explained("NAME"))]
pub struct Error {
    pub kind: ErrorKind,
    /// Names the cause and the cure. Contains no secret.
    pub message: String,
    /// A cure that needs the repository's name, which only the caller knows.
    #[serde(default)]
    pub remedy: Option<Remedy>,
}

/// Way to repair a repository.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Remedy {
    /// Remove the snapshots whose data is lost.
    PruneDamaged,
    /// Make room in the storage.
    FreeSpace,
}

impl Remedy {
    /// Returns the cure for the repository with this name.
    #[must_use]
    pub fn cure(self, name: &str) -> Message {
        match self {
            Self::PruneDamaged => {
                advice!("remove the damaged snapshots with {command}" => repository_prune_damaged(name))
            }
            Self::FreeSpace => {
                advice!("free space there,"; "or delete a snapshot with {command}" => repository_prune_snapshot("ID", name))
            }
        }
    }
}

impl Error {
    /// Returns the message with its cure, for the repository with this name.
    #[must_use]
    pub fn explained(&self, name: &str) -> Message {
        let cure = self.remedy.map(|remedy| remedy.cure(name));
        Message::from(&self.message).and(cure.unwrap_or_default())
    }

    pub(crate) fn with(self, remedy: Option<Remedy>) -> Self {
        Self { remedy, ..self }
    }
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
            remedy: None,
        }
    }
}

pub fn damaged(problem: impl std::fmt::Display) -> Error {
    ErrorKind::Damaged.error(format!(
        "the repository is damaged: {problem}; examine it with `restic check`, which names the repair"
    ))
}

/// For damage that [`crate::Prune`] cures.
pub fn lost(problem: impl std::fmt::Display) -> Error {
    let error = ErrorKind::Damaged.error(format!("the repository has lost data: {problem}"));
    error.with(Some(Remedy::PruneDamaged))
}

/// For errors of the local files.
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
