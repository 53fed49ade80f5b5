//! The files of a repository. Paths are relative to its root, and all calls block.

pub mod cache;
pub mod folder;
mod s3;
mod s3_client;
mod s3_errors;
mod s3_transport;

use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;

use crate::error::Result;
use crate::location::Location;
use crate::request::Access;

/// The file whose existence makes a location a repository.
pub const CONFIG: &str = "config";
/// The folder with an empty file for each pack that has had wrong content.
pub const FAILED_PACKS: &str = "failed-packs";
/// The file with the position at which the next check continues to read data.
pub const CHECK_POSITION: &str = "check-position";

#[derive(serde::Serialize, serde::Deserialize)]
pub struct Stored {
    /// The last name of the path.
    pub name: String,
    pub bytes: u64,
    /// By the clock of the storage.
    pub modified: SystemTime,
}

pub trait Store: Send + Sync {
    /// Prepares the location for a new repository.
    fn create(&self) -> Result<()>;
    /// Returns the files in `folder` and in its subfolders.
    fn list(&self, folder: &str) -> Result<Vec<Stored>>;
    /// Returns the files of a folder without subfolders whose names sort after `name`.
    fn list_after(&self, folder: &str, name: &str) -> Result<Vec<Stored>> {
        let mut files = self.list(folder)?;
        files.retain(|file| file.name.as_str() > name);
        Ok(files)
    }
    /// Returns `None` if the file is missing, and fewer bytes if it ends within the range.
    fn read(&self, path: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>>;
    /// Writes a file as a whole and durably.
    fn write(&self, path: &str, parts: Vec<Bytes>) -> Result<()>;
    /// Succeeds if the file is missing.
    fn remove(&self, path: &str) -> Result<()>;
    /// Removes the remains of interrupted writes. Needs the exclusive lock.
    fn remove_drafts(&self) -> Result<()>;
    /// Returns the bytes that new packs may take, if they are known.
    fn room(&self) -> Option<u64> {
        None
    }
    /// Returns the region, if the server has named another one than the request.
    fn found_region(&self) -> Option<String> {
        None
    }
}

pub fn open(access: &Access) -> Result<Arc<dyn Store>> {
    if let Some(socket) = &access.relay {
        return Ok(Arc::new(crate::relay::Relay::new(socket.clone())));
    }
    Ok(match access.location.parse()? {
        Location::Folder(root) => Arc::new(folder::Folder { root }),
        Location::S3(bucket) => Arc::new(s3::S3::new(bucket, access)?),
    })
}
