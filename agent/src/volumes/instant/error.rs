//! Errors of a copy at one instant.

use crate::volumes::VolumeError;
use std::io;
use std::time::Duration;

/// Reason why there is no consistent copy. Each `String` without a name describes the sources.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InstantError {
    #[error(transparent)]
    Volume(#[from] VolumeError),
    #[error(transparent)]
    Runtime(#[from] runtime::Error),
    #[error("can't copy {0}: {1}")]
    Unsuitable(String, &'static str),
    #[error("can't copy {0}: {1}")]
    Io(String, #[source] io::Error),
    #[error(
        "the local copy of {sources} needs {} MB, and the node's disk has {} MB to spare; free some space, or keep the \
         volumes on XFS or Btrfs, where a copy shares the blocks of large files",
        .needed_bytes.div_ceil(1_000_000), .spare_bytes / 1_000_000
    )]
    NoSpace {
        sources: String,
        needed_bytes: u64,
        spare_bytes: u64,
    },
    #[error(
        "the local copy of {0} was given up because the node's disk is almost full; free some space"
    )]
    DiskFull(String),
    #[error(
        "a consistent copy of {0} needs a pause of more than {1:?}; raise the limit of the pause, stop the service for the \
         copy, or keep the volumes on XFS or Btrfs, where large files are copied at once; on ZFS and others except \
         ext4, the pause grows with all the data"
    )]
    PauseTooLong(String, Duration),
    #[error(
        "the containers that write to {0} were stopped or unpaused during each attempt to copy it; try again"
    )]
    Disturbed(String),
    #[error("a container had to start with {0}, which was read without a local copy; try again")]
    Started(String),
    #[error("can't run the command `{program}`: its service has no running container on this node")]
    NoContainer { program: String },
    #[error("the command `{program}` failed: {reason}")]
    Command { program: String, reason: String },
    #[error("the copy was cancelled")]
    Cancelled,
    #[error("the copy failed: {0}")]
    Task(#[from] tokio::task::JoinError),
}
