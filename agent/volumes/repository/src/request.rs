//! The requests to the child process, and its progress and results.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::archive::{Pin, Reach, Span};

/// Text that `Debug` doesn't show.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("(secret)")
    }
}

/// Everything that opens a repository.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// See [`crate::Location`].
    pub location: String,
    pub passphrase: Secret,
    /// [`Opened::key`], which opens the repository. A passphrase is tested by [`Open`], and whenever its key file has changed.
    pub key: Secret,
    pub access_key: Secret,
    pub secret_key: Secret,
    /// If empty, the region in the host's name, else `us-east-1`.
    pub region: String,
    /// Certificates in PEM that replace the system's roots, or empty.
    pub ca: String,
    /// Unless empty, a repository with another ID is refused.
    pub id: String,
    /// A socket that leads to [`crate::relay::serve`], if the location is on another machine.
    pub relay: Option<PathBuf>,
    /// Folder for local copies of some files, which only this repository uses.
    pub cache: Option<PathBuf>,
    /// Number of the recent uploads of a database's log that have failed. Each doubles the time that the server gets for the next.
    #[serde(default)]
    pub failed_uploads: u32,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Request<O> {
    pub access: Access,
    pub operation: O,
    /// Longest wait for a conflicting lock.
    pub lock_wait: Duration,
}

impl<O> Request<O> {
    /// Returns a request that waits long enough for the lock of a dead node to expire.
    pub fn new(access: Access, operation: O) -> Self {
        Self {
            access,
            operation,
            lock_wait: Duration::from_mins(35),
        }
    }
}

/// An operation with the type of its result.
pub trait Operation: Into<AnyOperation> {
    type Output: Serialize + DeserializeOwned;
}

macro_rules! operations {
    ($($name:ident -> $output:ty,)*) => {
        #[derive(Debug, Serialize, Deserialize)]
        pub enum AnyOperation {
            $($name($name),)*
        }

        $(
            impl Operation for $name {
                type Output = $output;
            }

            impl From<$name> for AnyOperation {
                fn from(operation: $name) -> Self {
                    Self::$name(operation)
                }
            }
        )*
    };
}

operations! {
    Open -> Opened,
    Exists -> bool,
    Backup -> Saved,
    List -> Vec<Snapshot>,
    Restore -> Restored,
    ReadFile -> Restored,
    Forget -> Forgotten,
    Prune -> Pruned,
    Check -> Checked,
    Ship -> Span,
    LastPiece -> Option<Span>,
    Fold -> (),
    FetchLog -> FetchedLog,
    CatchUp -> i64,
}

/// Opens the repository, which proves location, keys and passphrase.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Open {
    /// Creates the repository if the location has none, and proves that it accepts writes.
    pub create: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Opened {
    pub id: String,
    pub created: bool,
    /// The key of the repository's files. It doesn't reveal the passphrase.
    pub key: Secret,
    /// The bucket's region, if the server named another one than [`Access::region`]. Else empty.
    pub region: String,
}

/// Saves folders or a stream as one snapshot. The folders must not change meanwhile.
///
/// A file is read unless the latest snapshot of the same cluster, group and host has it with the
/// same inode, size, mtime and ctime.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Backup {
    /// Empty if there is a stream.
    pub folders: Vec<Folder>,
    pub stream: Option<Stream>,
    pub cluster: String,
    /// Names the series of snapshots that [`Forget`] thins out.
    pub group: String,
    pub host: String,
    /// The instant that the folders show.
    pub time: SystemTime,
    pub tags: Vec<String>,
    /// At most 1 MiB.
    pub metadata: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Folder {
    pub source: PathBuf,
    /// Absolute path in the snapshot, such as `/volumes/db`. No path may be inside another.
    pub path: String,
    /// The index of `source`, if that is a copy by `volume-data`. Files that are unchanged in the
    /// original then count as unchanged even in a new copy.
    pub index: Option<PathBuf>,
}

/// The output of a program, saved as one file. Without any output, the backup fails.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Stream {
    /// A FIFO. The caller keeps it open for writing from before the run until a report of
    /// [`Phase::Saving`] or the end of the run.
    pub source: PathBuf,
    /// A file that the caller creates after the program has succeeded, and before it closes the
    /// FIFO. Without the file, the backup fails.
    pub complete: PathBuf,
    /// Absolute path of the file in the snapshot, such as `/dumps/shop_db`.
    pub path: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub snapshot: Snapshot,
    /// Files that were new or changed.
    pub files_read: u64,
    /// Damage of the repository that doesn't affect this snapshot.
    pub warnings: Vec<crate::Error>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// 64 hexadecimal digits. restic shows the first 8.
    pub id: String,
    pub time: SystemTime,
    /// Empty, like `group`, in a snapshot of another program.
    pub cluster: String,
    pub group: String,
    pub host: String,
    pub paths: Vec<String>,
    pub tags: Vec<String>,
    pub metadata: BTreeMap<String, String>,
    pub files: u64,
    pub bytes: u64,
    /// Growth of the repository, after deduplication and compression.
    pub bytes_added: u64,
    /// By path. Empty in a snapshot with several paths from restic or an earlier release.
    pub sizes: BTreeMap<String, Size>,
    /// By the path of each base. Only [`List`] sets it.
    pub logs: BTreeMap<String, Reach>,
}

/// Key in the metadata of a number that grows with each backup of a series. It orders them, whatever their times are.
pub const PLACE: &str = "place";

impl Snapshot {
    /// Returns the value of [`PLACE`]. Snapshots without one precede the others.
    pub fn place(&self) -> Option<u64> {
        self.metadata.get(PLACE)?.parse().ok()
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// Entries that are no folders.
    pub files: u64,
    pub bytes: u64,
}

/// Lists the snapshots that match all given fields, oldest first. Leaves out damaged ones, so that
/// they don't block the restore of others; a check names them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct List {
    pub cluster: Option<String>,
    pub group: Option<String>,
    /// One of the snapshot's paths.
    pub path: Option<String>,
}

/// Restores one folder of a snapshot, and syncs it. A failure leaves the files restored so far.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Restore {
    /// An ID, or the unambiguous start of one.
    pub snapshot: String,
    pub path: String,
    /// An empty folder. It gets the owner and mode of the saved folder.
    pub target: PathBuf,
}

/// Writes the verified content of one file of a snapshot to a FIFO.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ReadFile {
    /// An ID, or the unambiguous start of one.
    pub snapshot: String,
    pub path: String,
    /// A FIFO that the caller has open for reading and writing.
    pub target: PathBuf,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    pub snapshot: Snapshot,
    pub files: u64,
    pub bytes: u64,
}

/// Removes the snapshots of one cluster and group that no rule keeps. The newest snapshot of each
/// path always stays. So do the newest one that can be restored, and those in [`Forgotten::held`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Forget {
    pub cluster: String,
    pub group: String,
    pub keep: Keep,
    /// IDs of snapshots that stay in any case.
    pub protect: Vec<String>,
    /// The archives of the series keep their windows and these times, each with its base. The rest of their log is removed.
    pub pins: Vec<Pin>,
    /// Time zone of the hours and days in `keep`. Empty for UTC.
    pub time_zone: String,
    /// Also deletes unused data, unless the repository stays in use for a minute.
    pub prune: bool,
}

/// Numbers of snapshots to keep, as in `restic forget`. If all are 0, all snapshots stay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forgotten {
    pub removed: Vec<String>,
    pub kept: u64,
    pub pruned: bool,
    /// Path and ID of each snapshot that stays only because the path lost most of its data after it.
    pub held: Vec<(String, String)>,
}

/// Removes snapshots, and then deletes unused data. Works in a full folder too.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Prune {
    /// IDs, or their unambiguous starts.
    pub remove: Vec<String>,
    /// Also reads all data, repairs the index, and removes the snapshots that can't be restored.
    pub remove_damaged: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pruned {
    pub removed: Vec<String>,
    /// Size of the repository's data.
    pub bytes_before: u64,
    pub bytes_after: u64,
}

/// Uploads a range of a database's log as pieces, and returns the last one. It needs [`Access::key`] and no lock, and sends one
/// request for each piece.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Ship {
    /// The data folder.
    pub folder: PathBuf,
    pub span: Span,
}

/// Returns false if the location has lost its repository, which an upload of pieces doesn't notice. Costs one listing.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Exists {}

/// Returns the piece after which an archive continues.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LastPiece {
    pub archive: String,
}

/// Replaces the pieces of a volume's archives with snapshots. The last piece of each stays, too.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Fold {
    pub cluster: String,
    pub path: String,
}

/// Adds the log up to the last commit before a time to a restored base.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FetchLog {
    /// The restore of the base, with the full id.
    pub restored: Restore,
    /// Milliseconds since the epoch.
    pub until: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FetchedLog {
    /// A replay is exact if it ends at one of these positions.
    Exact(std::ops::Range<u64>),
    /// The log is missing or damaged after this position and time.
    Ends { position: u64, at: i64 },
    /// The commits after this time have their dates from a clock that was ahead.
    WrongClock { at: i64 },
}

/// Adds an archive's log to a copy of its running database, and returns the time at which that log ends. The copy stays usable
/// after a failure.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CatchUp {
    pub volume: PathBuf,
    pub archive: String,
    /// Nothing is written after this time, since the database may start then.
    pub deadline: SystemTime,
}

/// Checks that all snapshots are complete.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Check {
    pub reads: Reads,
}

/// The data that a [`Check`] downloads and verifies, besides the listings of all folders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reads {
    /// A thirtieth of the data, and at most 1 GB. Each check continues where the last one has ended.
    NextPart,
    /// The next part, unless a check has read one today. The hourly repeats of a failed check thus download no further ones.
    DailyPart,
    All,
}

/// The result of a check that found no damage. Damage is an error of kind `Damaged`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    pub snapshots: u64,
    /// Size of the repository's data.
    pub bytes: u64,
    /// Size of the data that was downloaded and verified.
    pub bytes_read: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub phase: Phase,
    pub bytes: u64,
    /// 0 if unknown.
    pub bytes_total: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    #[default]
    Opening,
    WaitingForLock,
    Saving,
    Restoring,
    FetchingLog,
    Pruning,
    Checking,
}

impl fmt::Display for Phase {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Opening => "opening the repository",
            Self::WaitingForLock => "waiting for a lock of the repository",
            Self::Saving => "saving",
            Self::Restoring => "restoring",
            Self::FetchingLog => "downloading the database's log",
            Self::Pruning => "deleting unused data",
            Self::Checking => "checking",
        })
    }
}
