//! Counts the disk space of a folder that may be changing, and limits it.

use std::fs;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Limit of a cache, which follows the size of its disk.
#[derive(Debug, Clone, Copy)]
pub struct Share {
    pub percent: u64,
    /// Limit on a disk of any size.
    pub bytes_max: u64,
}

impl Share {
    /// Returns the limit in bytes on the file system of `dir`.
    #[must_use]
    pub fn of(self, dir: &Path) -> u64 {
        let share = disk_bytes(dir).map_or(u64::MAX, |bytes| bytes / 100 * self.percent);
        share.min(self.bytes_max)
    }
}

fn disk_bytes(dir: &Path) -> Option<u64> {
    let dir = fs::File::open(dir).ok()?;
    // SAFETY: the struct has only numbers.
    let mut disk: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the descriptor is open, and the pointer is valid for the call.
    let is_known = unsafe { libc::fstatvfs(dir.as_raw_fd(), &raw mut disk) } == 0;
    is_known.then(|| disk.f_blocks.saturating_mul(disk.f_frsize))
}

/// Returns the bytes of a folder's content. Hard links share the size of their file, and other file systems and files that
/// vanish count nothing. Blocks.
#[must_use]
pub fn total(dir: &Path) -> u64 {
    walk(dir, |_, _| true).unwrap_or(0)
}

/// Does the same as [`total`], and calls `visit` with the parent and the bytes of each entry. Returns `None` as soon as that
/// returns false.
pub fn walk(dir: &Path, mut visit: impl FnMut(&Path, u64) -> bool) -> Option<u64> {
    let Ok(device) = fs::symlink_metadata(dir).map(|meta| meta.dev()) else {
        return Some(0);
    };
    let (mut total, mut left) = (0, vec![dir.to_owned()]);
    while let Some(dir) = left.pop() {
        for entry in fs::read_dir(&dir).into_iter().flatten().flatten() {
            let Ok(meta) = entry.metadata() else { continue };
            let mut bytes = meta.blocks() * 512;
            match meta.is_dir() {
                true if meta.dev() == device => left.push(entry.path()),
                true => continue,
                false => bytes /= meta.nlink().max(1),
            }
            total += bytes;
            visit(&dir, bytes).then_some(())?;
        }
    }
    Some(total)
}
