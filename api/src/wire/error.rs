//! The error of a protobuf message that can't be converted.

use std::fmt;

/// Invalid protobuf message. Its sender is broken or hostile, or runs a later release.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct ConvertError {
    /// Name of the protobuf message or enum.
    pub message: &'static str,
    /// Name of the field; empty when the whole message is invalid.
    pub field: &'static str,
    /// Reason.
    #[source]
    pub problem: Problem,
}

/// Reason why a field is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// A required field is missing.
    #[error("missing, or of a kind that this version does not know")]
    Absent,
    /// Unknown number of an enum.
    #[error("unknown value {0}; the sender may run a later version")]
    Enum(i32),
    /// Length of an id that does not have 16 bytes.
    #[error("an id has 16 bytes, not {0}")]
    Id(usize),
    /// Number that is not a port.
    #[error("{0} is not a port; ports are 1 to 65535")]
    Port(u32),
    /// Text that is not a subnet.
    #[error("{0:?} is not an IPv4 subnet such as 10.0.0.0/20")]
    Subnet(String),
    /// Number above its maximum.
    #[error("{value} is above the maximum of {maximum}")]
    TooLarge {
        /// The number.
        value: u64,
        /// The maximum.
        maximum: u64,
    },
    /// Key that is present more than once.
    #[error("duplicate {0}")]
    Twice(String),
    /// Another field, which must be present as well.
    #[error("needs {0} as well")]
    Without(&'static str),
    /// Any other reason, as text.
    #[error("{0}")]
    Text(String),
    /// Bytes that are not this protobuf message.
    #[error("invalid protobuf: {0}")]
    Bytes(#[from] prost::DecodeError),
}

impl ConvertError {
    pub(crate) fn new(message: &'static str, field: &'static str, problem: Problem) -> Self {
        Self {
            message,
            field,
            problem,
        }
    }

    /// Returns the error for an unknown number of the protobuf enum with this Rust path.
    pub(crate) fn of_enum(path: &'static str, value: i32) -> Self {
        Self::new(
            path.rsplit("::").next().unwrap_or(path),
            "",
            Problem::Enum(value),
        )
    }
}

impl fmt::Display for ConvertError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message)?;
        if !self.field.is_empty() {
            write!(f, ".{}", self.field)?;
        }
        write!(f, ": {}", self.problem)
    }
}
