//! Disk space that is set aside, so that the store outlasts a full disk.
//!
//! ```text
//! free space ──refill──► slices ──release──► headroom behind the end of the log's file ──► entries
//! ```
//!
//! The log writes only into space that its file already owns, which no other program can take. On a full disk that
//! space comes from the slices, one at a time. When they are used up, the log waits for space instead of failing. The
//! last slices are for opening the store, which writes a file.
//!
//! All space is allocated behind the end of its file, so a copy or an archive of the store doesn't contain it.

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::statvfs;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Name of the slices' directory, beside the log's.
const DIR: &str = "reserve";
/// Bytes of a slice.
const SLICE: u64 = 2 << 20;
/// Number of slices that only opening the store may use.
const SLICES_FOR_OPENING: u64 = 2;
/// Bytes that the log's file owns behind its end. Several times what sled writes between two syncs.
const HEADROOM: u64 = 3 << 20;
/// Largest block of a file system, in bytes.
const BLOCK_MAX: u64 = 64 << 10;
/// Bytes that a refill or a snapshot leaves free for the node's other files.
const SLACK: u64 = 4 << 20;
/// Most bytes that ext4 reports as free and gives to nobody.
const UNUSABLE: u64 = 16 << 20;
/// The reserve takes at most this fraction of a small file system.
const SHARE_DIVISOR: u64 = 4;
/// Time between two attempts to get space.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Returns whether an error means that the disk has no space.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// The reserve of a store. Cheap to clone. The default one sets nothing aside.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reserve(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// Directory of the store.
    store: PathBuf,
    /// Number of slices of a complete reserve.
    complete: u64,
    /// Number of slices on disk, which are named from 0.
    held: Mutex<u64>,
    /// The store is open, so its writers may wait for space.
    is_open: AtomicBool,
    is_closed: AtomicBool,
}

impl Reserve {
    /// Takes over the slices in a store's directory.
    pub fn open(store: &Path, bytes: u64) -> io::Result<Self> {
        if bytes == 0 {
            return Ok(Self::default());
        }
        crate::disk::create_dir(store)?;
        let disk = statvfs(store)?;
        let size = disk.blocks().saturating_mul(disk.fragment_size());
        let reserve = Self(Arc::new(Inner {
            store: store.to_owned(),
            complete: bytes.min(size / SHARE_DIVISOR) / SLICE,
            ..Inner::default()
        }));
        // The slices of a copied store have no space yet.
        let is_held =
            |number: &u64| reserve.slice(*number).exists() && reserve.add(*number).is_ok();
        *reserve.held() = (0..reserve.0.complete).take_while(is_held).count() as u64;
        Ok(reserve)
    }

    /// Frees space for opening the store if the disk is full. Another program may take it first.
    pub fn release_for_opening(&self) {
        if self.free_bytes() < SLICE / 2 {
            self.release(0);
        }
    }

    /// Lets writers wait for space from now on.
    pub fn store_is_open(&self) {
        self.0.is_open.store(true, Ordering::Relaxed);
    }

    /// Ends all waits for space.
    pub fn close(&self) {
        self.0.is_closed.store(true, Ordering::Relaxed);
    }

    fn may_wait(&self) -> bool {
        self.0.complete > 0
            && self.0.is_open.load(Ordering::Relaxed)
            && !self.0.is_closed.load(Ordering::Relaxed)
    }

    fn held(&self) -> MutexGuard<'_, u64> {
        self.0.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn slice(&self, number: u64) -> PathBuf {
        self.0.store.join(DIR).join(number.to_string())
    }

    /// Returns whether more than half of the reserve is used, and the disk has no space to refill it.
    pub fn is_low(&self) -> bool {
        let held = *self.held();
        held < self.0.complete / 2 && self.free_bytes() < SLICE + SLACK
    }

    pub fn is_complete(&self) -> bool {
        *self.held() >= self.0.complete
    }

    /// Returns the free bytes, with those that only root may use. An unknown number counts as plenty.
    fn free_bytes(&self) -> u64 {
        statvfs(&self.0.store).map_or(u64::MAX, |disk| {
            let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
            bytes(disk.blocks_available()).max(bytes(disk.blocks_free()).saturating_sub(UNUSABLE))
        })
    }

    fn add(&self, number: u64) -> io::Result<()> {
        fs::create_dir_all(self.0.store.join(DIR))?;
        let path = self.slice(number);
        let file = File::options().append(true).create(true).open(&path)?;
        // Some file systems refuse to allocate on a full disk even what the file owns.
        if owned_bytes(&file)? >= SLICE {
            return Ok(());
        }
        allocate(&file, 0, SLICE).inspect_err(|_| drop(fs::remove_file(&path)))
    }

    /// Adds the missing slices, as far as the disk has space. Blocks.
    ///
    /// # Errors
    /// When the file system can't set space aside.
    pub fn refill(&self) -> io::Result<()> {
        let mut held = self.held();
        while *held < self.0.complete && self.free_bytes() >= SLICE + SLACK {
            match self.add(*held) {
                Ok(()) => *held += 1,
                Err(error) if error.kind() == io::ErrorKind::Unsupported => return Err(error),
                Err(_) => break,
            }
        }
        Ok(())
    }

    /// Frees one slice. Returns false if no more than `kept` are left.
    fn release(&self, kept: u64) -> bool {
        let mut held = self.held();
        if *held <= kept {
            return false;
        }
        if *held == self.0.complete {
            tracing::warn!(
                dir = %self.0.store.display(),
                "the disk is full, and the cluster's state is using its reserve; remove images, volumes or other files"
            );
        }
        *held -= 1;
        // If the slice is missing, the caller asks for the next one.
        let _ = fs::remove_file(self.slice(*held));
        true
    }

    /// Writes a file of `bytes` bytes with `write`, and waits while the disk has no space for it. Blocks.
    pub fn write_when_there_is_room(
        &self,
        bytes: u64,
        mut write: impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            if self.0.is_closed.load(Ordering::Relaxed) && self.0.complete > 0 {
                return Err(io::Error::other("the store is closed"));
            }
            if !self.may_wait() || self.free_bytes() >= bytes.saturating_add(SLACK) {
                match write() {
                    Err(error) if is_full(&error) && self.may_wait() => {}
                    written => return written,
                }
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Restores the headroom of the log's file. Blocks while there is no space for it, which stops all writers of the
    /// log: only a little may be written between two syncs.
    pub fn restore_headroom(&self, file: &File) -> io::Result<()> {
        if self.0.complete == 0 {
            return Ok(());
        }
        let wanted = file.metadata()?.len() + HEADROOM;
        let mut has_waited = false;
        loop {
            let owned = owned_bytes(file)?;
            if owned >= wanted {
                return Ok(());
            }
            // The file system's own records count as owned, so the file's space may end a little earlier.
            let overlap = (owned / 128 + BLOCK_MAX).min(owned);
            // A whole slice, so that no other program gets a part of one that was released. Then the holes, which sled
            // fills later.
            let allocated = allocate(file, owned - overlap, overlap + SLICE)
                .and_then(|()| allocate(file, 0, wanted.min(owned + SLICE)));
            if allocated.is_ok() && owned_bytes(file)? > owned {
                continue;
            }
            // Other errors leave the log without headroom, and its own writes report a failing disk.
            if !allocated.is_err_and(|error| is_full(&error)) {
                return Ok(());
            }
            if owned_bytes(file)? >= wanted || self.release(SLICES_FOR_OPENING) {
                continue;
            }
            if !self.may_wait() {
                return Ok(());
            }
            if !std::mem::replace(&mut has_waited, true) {
                tracing::error!(
                    dir = %self.0.store.display(),
                    "the disk is full and the reserve is used up: this manager stores no change until there is space; \
                     free some, for example with `clusterctl image prune --all` on this node"
                );
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }
}

fn owned_bytes(file: &File) -> io::Result<u64> {
    Ok(file.metadata()?.blocks() * 512)
}

/// Allocates a range of a file without changing its length or content.
fn allocate(file: &File, from: u64, bytes: u64) -> io::Result<()> {
    let offset = |bytes: u64| i64::try_from(bytes).map_err(io::Error::other);
    let (from, bytes) = (offset(from)?, offset(bytes)?);
    loop {
        match fallocate(file, FallocateFlags::FALLOC_FL_KEEP_SIZE, from, bytes) {
            Err(Errno::EINTR) => {}
            allocated => return Ok(allocated?),
        }
    }
}
