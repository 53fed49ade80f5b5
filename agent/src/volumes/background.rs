//! Keeps background work from filling the disk: builds, backups, restores and restore tests.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// Amount of the reserve that work may use, so that a small fix can be built on a disk that is almost full.
const ALLOWANCE_BYTES: u64 = 4 << 20;
/// Speed of writing that the interval of the checks allows for.
const BYTES_PER_MS_MAX: u64 = 20 << 20;
const INTERVAL_MS_MIN: u64 = 10;
const INTERVAL_MS_MAX: u64 = 1_000;

/// The background work of a node.
#[derive(Debug, Default)]
pub(super) struct Activity {
    counts: Mutex<Counts>,
    pub begun: Notify,
}

#[derive(Debug, Default)]
struct Counts {
    running: usize,
    last_end: Option<Instant>,
}

impl Activity {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn begin(self: &Arc<Self>) -> BackgroundWork {
        self.counts().running += 1;
        self.begun.notify_one();
        BackgroundWork(self.clone())
    }

    pub fn is_running(&self) -> bool {
        self.counts().running > 0
    }

    pub fn has_ended_within(&self, time: Duration) -> bool {
        self.counts()
            .last_end
            .is_some_and(|end| end.elapsed() < time)
    }
}

/// Work that takes disk space for a while. The node frees caches for it, but keeps its bin. So the work must stop at the disk's
/// reserve, and must delete its temporary files before it drops this value.
#[derive(Debug)]
#[must_use]
pub struct BackgroundWork(Arc<Activity>);

impl Drop for BackgroundWork {
    fn drop(&mut self) {
        let mut counts = self.0.counts();
        counts.running -= 1;
        counts.last_end = Some(Instant::now());
    }
}

/// Returns once background work on the file system of `dir` has to stop: only the reserve is left, and that is shrinking.
pub async fn until_reserve(dir: &Path) {
    let mut most_free = 0;
    loop {
        let spare = volume_data::spare_bytes(dir).unwrap_or(u64::MAX);
        let free = usable_bytes(dir).unwrap_or(most_free);
        most_free = most_free.max(free);
        if spare == 0 && free <= most_free.saturating_sub(ALLOWANCE_BYTES) {
            return;
        }
        let interval_ms = (spare / BYTES_PER_MS_MAX).clamp(INTERVAL_MS_MIN, INTERVAL_MS_MAX);
        tokio::time::sleep(Duration::from_millis(interval_ms)).await;
    }
}

/// Returns the free bytes, or fewer if files of one block each would use up the inodes first.
fn usable_bytes(dir: &Path) -> nix::Result<u64> {
    let disk = nix::sys::statvfs::statvfs(dir)?;
    // Btrfs reports no inodes.
    let is_short_of_inodes = disk.files_available() < disk.files() / 20;
    let blocks = if is_short_of_inodes {
        disk.blocks_available().min(disk.files_available())
    } else {
        disk.blocks_available()
    };
    Ok(blocks * disk.fragment_size())
}
