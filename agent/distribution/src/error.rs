//! Errors of this crate.

use api::model::Command;
/// Result with this crate's [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Reason why an image is not available.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The store, a registry or another node failed.
    #[error("{}", .0.full())]
    Store(#[from] images::Error),
    /// Neither a node nor the registry has supplied the image.
    #[error(
        "image {name} is not on this node or any other (build it, or load it with {command}), and could not be pulled: {reason}",
        command = Command::image_load()
    )]
    Pull {
        /// Name of the image.
        name: String,
        /// Error of the pull.
        reason: String,
    },
    /// A pull for a task has failed shortly before, with this error.
    #[error(
        "{0}; this node pauses for up to 3 minutes between attempts, and {command} on it tries at once",
        command = Command::any_pull()
    )]
    Paused(String),
    /// No node has the image, and the service forbids a pull.
    #[error(
        "pull_policy: image {0} is not on this node or any other, and `never` forbids pulling it; build it, or load it with {command}",
        command = Command::image_load()
    )]
    Never(String),
    /// No node has the deployed build, and it isn't from a registry.
    #[error(
        "image {name} was deployed as {id:.19}, which no reachable node has; bring back a node that has it, or build or load the image and deploy again"
    )]
    Lost {
        /// Name of the image.
        name: String,
        /// Id of the deployed build.
        id: String,
    },
    /// Another node has sent an invalid digest.
    #[error(transparent)]
    Digest(#[from] images::BadDigest),
    /// The daemon is stopping.
    #[error("looking up the image was interrupted")]
    Interrupted(#[from] tokio::task::JoinError),
}
