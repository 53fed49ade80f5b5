//! Services of the node that a build uses.

use crate::error::Result;
use images::ImageId;
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

/// Services of the node that a build uses. Several threads call them at once.
pub trait Host: Sync {
    /// Shows text to the user.
    fn print(&self, text: &str);

    /// Puts an image into the store if necessary, and returns its id.
    fn fetch(&self, name: &str, cancel: &CancellationToken) -> Result<ImageId>;

    /// Runs a container to its end and returns the exit code. No process of it may remain.
    fn run(
        &self,
        process: Process,
        output: &mut dyn FnMut(&[u8]),
        cancel: &CancellationToken,
    ) -> Result<i32>;
}

/// The container of a RUN instruction.
pub struct Process {
    /// The mounted root file system.
    pub rootfs: PathBuf,
    pub argv: Vec<String>,
    /// Variables as `NAME=value`.
    pub env: Vec<String>,
    /// `user[:group]`; empty for root.
    pub user: String,
    pub working_dir: String,
    pub mounts: Vec<ProcessMount>,
    /// `none` or `host`; absent for the network of the build.
    pub network: Option<String>,
}

pub struct ProcessMount {
    pub source: MountSource,
    pub target: String,
    pub read_only: bool,
}

pub enum MountSource {
    /// A path on the node.
    Bind(PathBuf),
    /// Memory, with mount options.
    Tmpfs(Vec<String>),
}
