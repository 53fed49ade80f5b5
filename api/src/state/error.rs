//! Errors of transactions.

use crate::model::Message;
use serde::{Deserialize, Serialize};

/// Kind of an [`ApplyError`], which determines how the caller reacts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorKind {
    /// An object does not exist.
    NotFound,
    /// Another object has the name, id or subnet.
    Taken,
    /// Another object still uses the object.
    InUse,
    /// The state has changed since the caller read it. The caller can read it again and retry.
    Conflict,
    /// The transaction breaks a rule of the state.
    Invalid,
}

/// Error of a transaction. The state is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ApplyError {
    /// Kind of the error.
    pub kind: ErrorKind,
    /// Message for the user, with the object and the reason.
    pub message: Message,
}

impl ApplyError {
    pub(super) fn new(kind: ErrorKind, message: impl Into<Message>) -> Self {
        Self {
            kind,
            message: message.into(),
        }
    }
}
