//! Errors of a build. Each text includes its cause.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The request, the context or an instruction can't be used.
    #[error("{0}")]
    Invalid(String),
    /// An instruction is invalid or has failed. `code` is the exit code of a failed command.
    #[error("{file}: {error}")]
    Dockerfile {
        file: String,
        /// Text of the Dockerfile.
        content: Arc<str>,
        error: dockerfile::Error,
        code: Option<i32>,
    },
    /// Clients match this text.
    #[error("The command '{command:.300}' returned a non-zero code: {code}")]
    Exit { command: String, code: i32 },
    #[error(
        "the command ran out of memory, and was killed; add memory or swap to the node, or let the command run fewer jobs at once"
    )]
    OutOfMemory { code: i32 },
    #[error("can't {action} {}: {cause}", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        cause: io::Error,
    },
    #[error("can't download {url}: {reason}")]
    Download { url: String, reason: String },
    #[error("{}", .0.full())]
    Store(Box<images::Error>),
    /// The node can't fetch an image, start a container or reach the client.
    #[error("{0}")]
    Host(String),
    #[error("the build was cancelled")]
    Cancelled,
}

impl Error {
    pub(crate) fn io(
        action: &'static str,
        path: impl AsRef<Path>,
    ) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::Io {
            action,
            path: path.as_ref().to_owned(),
            cause,
        }
    }
}

/// Converts a problem that the crate `dockerfile` found in an instruction.
impl From<String> for Error {
    fn from(problem: String) -> Self {
        Self::Invalid(problem)
    }
}

impl From<images::Error> for Error {
    fn from(error: images::Error) -> Self {
        Self::Store(Box::new(error))
    }
}
