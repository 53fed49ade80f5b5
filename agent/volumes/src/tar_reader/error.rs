//! Reasons why an archive can't be read.

use std::io;

/// Defect of an archive.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The data is not a tar archive.
    #[error("the input is not an uncompressed tar archive: {0}")]
    NotATar(String),
    /// The data ends too early.
    #[error("the archive is truncated")]
    Truncated,
    /// The entry has a type that can't be unpacked.
    #[error("entry `{path}` is {kind}, which is not supported")]
    EntryKind {
        /// Path of the entry.
        path: String,
        /// Type of the entry.
        kind: String,
    },
    /// A field of the entry is invalid.
    #[error("entry `{path}`: {reason}")]
    Entry {
        /// Path of the entry.
        path: String,
        /// Cause of the refusal.
        reason: String,
    },
    /// A limit is exceeded.
    #[error("the archive is refused: {quantity} exceeds the limit of {limit}")]
    TooLarge {
        /// Quantity that exceeds its limit.
        quantity: &'static str,
        /// Value of the limit.
        limit: u64,
    },
}

/// Error while reading an archive.
#[derive(Debug)]
pub enum TarError {
    /// The archive is invalid.
    Fault(Fault),
    /// The data can't be read.
    Read(io::Error),
}

impl From<Fault> for TarError {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<TarError> for io::Error {
    fn from(error: TarError) -> Self {
        match error {
            TarError::Fault(fault) => Self::new(io::ErrorKind::InvalidData, fault),
            TarError::Read(error) => error,
        }
    }
}

/// Returns an error if `value` exceeds `limit`.
pub(super) fn within(quantity: &'static str, value: u64, limit: u64) -> Result<(), Fault> {
    match value <= limit {
        true => Ok(()),
        false => Err(Fault::TooLarge { quantity, limit }),
    }
}
