//! Mounts that a container gets from its service and its node.

use std::path::PathBuf;

/// A file or directory of this node that is mounted into a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BindMount {
    /// Path on the node.
    pub source: PathBuf,
    /// Path in the container.
    pub target: String,
    /// True if the container can't write to it.
    pub read_only: bool,
    /// Additional mount options, such as `nosuid`. With `bind`, the mounts below the source are left out.
    pub options: &'static [&'static str],
}

/// A file system in memory that is mounted into a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TmpfsMount {
    /// Path in the container.
    pub target: String,
    /// Mount options, such as `size=64m`.
    pub options: Vec<String>,
}
