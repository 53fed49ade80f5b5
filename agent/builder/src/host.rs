//! Services of the node that a build uses.

use crate::error::Result;
use crate::progress::{Event, Step};
use images::ImageId;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

/// Services of the node that a build uses. Several threads call them at once.
pub trait Host: Sync {
    /// Shows the progress of a step to the user.
    fn report(&self, step: &Step<'_>, event: Event<'_>);

    /// Shows a warning about the whole build to the user.
    fn warn(&self, text: &str);

    /// Returns the content of a secret, if the client has it.
    fn secret(&self, id: &str) -> Result<Option<Vec<u8>>>;

    /// Connects each client of `listener` to an SSH agent of the user, until `stop` is cancelled. Returns at once, with
    /// false if there is no such agent.
    fn forward_agent(
        &self,
        id: &str,
        listener: UnixListener,
        stop: CancellationToken,
    ) -> Result<bool>;

    /// Starts the transfer of a folder of the client.
    fn open_folder(&self, wanted: &Wanted<'_>) -> Result<Box<dyn Download + '_>>;

    /// Puts an image into the store if necessary, and returns its id.
    fn fetch(&self, name: &str, cancel: &CancellationToken) -> Result<ImageId>;

    /// Returns the reason why ADD may not download from an address.
    fn check_address(&self, address: std::net::IpAddr) -> std::result::Result<(), String>;

    /// Runs a container to its end and returns the exit code. No process of it may remain.
    fn run(
        &self,
        process: Process,
        output: &dyn Fn(Event<'_>),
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

/// The part of a client's folder that a build needs.
pub struct Wanted<'a> {
    /// Name that the client has given to the folder.
    pub folder: &'a str,
    /// Paths or patterns; empty for all. The client adds the targets of links among them.
    pub paths: &'a [String],
    /// Patterns of `.dockerignore`.
    pub excludes: &'a [String],
}

/// Transfer of a folder: first the list of its entries, then the content of chosen files. The data is untrusted.
pub trait Download {
    /// Returns the next entry, or `None` after the last one. A folder comes before its content.
    fn entry(&mut self) -> Result<Option<Entry>>;

    /// Requests the regular files at these positions of the list.
    fn request(&mut self, positions: Vec<u32>);

    /// Returns the position of a requested file and its next piece. An empty piece ends the file.
    fn piece(&mut self) -> Result<(u32, &[u8])>;

    /// Ends the transfer.
    fn finish(&mut self) -> Result<()>;
}

/// A file in a folder of the client.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Path relative to the folder.
    pub path: PathBuf,
    pub kind: EntryKind,
    /// Permission bits, with setuid, setgid and sticky.
    pub mode: u32,
    pub bytes: u64,
    /// Time of the last change, in nanoseconds since 1970.
    pub modified_ns: i64,
    /// Value of the extended attribute [`CAPABILITY`](crate::CAPABILITY).
    pub capability: Option<Vec<u8>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntryKind {
    Dir,
    File,
    Symlink(PathBuf),
    /// Further name of an earlier file of the list.
    HardLink(PathBuf),
    Fifo,
    /// A device, with its major and minor number.
    CharDevice(u64, u64),
    BlockDevice(u64, u64),
}
