//! Stamps: hashes of a stat that prove in a later round that an entry is unchanged.
//!
//! A store through `mmap` moves the ctime only if the page is clean. A file therefore gets a stamp
//! only if its pages are written back between the stat and the read. An entry without a stamp is
//! compared by content in the next round.

use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{fs, io};

use nix::errno::Errno;
use nix::sys::stat::FileStat;
use nix::sys::statfs::statfs;
use nix::unistd::syncfs;

use super::blocks::{Hash, hash};
use crate::error::Context;
use crate::inode::{Inode, file_type};

/// A younger ctime proves nothing: clocks tick coarsely, and a write sets the time before the data.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Ext4, XFS and Btrfs, where a store to a clean page is known to move the ctime.
const RELIABLE_FILE_SYSTEMS: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];
/// A longer writeback has waited for the disk.
const CLEAN_FILE_TIME: Duration = Duration::from_micros(30);
/// After this number of dirty files, one sync of the file system is cheaper than going on singly.
const DIRTY_FILES_MAX: u64 = 1000;
/// Part of each stamp. Voids the stamps of 0.2.0 and earlier, which were issued without a writeback:
/// copies that have them are compared by content once.
const GENERATION: &[u8] = b"2";

pub struct Stamps {
    reliable: bool,
    /// Voids stamps at a reboot, because a power loss can keep a ctime and lose the data.
    boot: Hash,
    dirty_files: u64,
}

impl Stamps {
    pub fn new(dir: &Path) -> io::Result<Self> {
        let boot_id = Path::new("/proc/sys/kernel/random/boot_id");
        let file_system = statfs(dir).at(dir, b"")?.filesystem_type().0 as u32;
        Ok(Self {
            reliable: RELIABLE_FILE_SYSTEMS.contains(&file_system),
            boot: hash(&[&fs::read(boot_id).at(boot_id, b"")?, GENERATION].concat()),
            dirty_files: 0,
        })
    }

    /// Makes [`Self::issue`] return no stamps, so that it never waits for the disk.
    pub fn issue_none(&mut self) {
        self.reliable = false;
    }

    pub fn boot(&self) -> [u8; 8] {
        self.boot.as_chunks().0[0]
    }

    pub fn of(&self, stat: &FileStat) -> Hash {
        let fields = [
            stat.st_dev.to_le_bytes(),
            stat.st_ino.to_le_bytes(),
            stat.st_size.to_le_bytes(),
            (stat.st_ctime << 30 | stat.st_ctime_nsec).to_le_bytes(),
            (stat.st_mtime << 30 | stat.st_mtime_nsec).to_le_bytes(),
            self.boot(),
        ];
        hash(fields.as_flattened())
    }

    /// Returns a stamp if any later change will alter the stat. Must precede reading the inode.
    pub fn issue(&mut self, inode: &Inode) -> io::Result<Option<Hash>> {
        let stat = &inode.stat;
        let ctime = Duration::new(stat.st_ctime.max(0) as u64, stat.st_ctime_nsec as u32);
        if !self.reliable || UNIX_EPOCH.elapsed().unwrap_or_default() < ctime + SETTLE_TIME {
            return Ok(None);
        }
        if file_type(stat) == libc::S_IFREG {
            self.write_back(inode)?;
        }
        Ok(Some(self.of(stat)))
    }

    /// Unlike `fdatasync`, neither commits the journal nor flushes the cache of the disk.
    fn write_back(&mut self, inode: &Inode) -> io::Result<()> {
        let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
            | libc::SYNC_FILE_RANGE_WRITE
            | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        let start = Instant::now();
        // SAFETY: the descriptor is open, and the call takes no pointers.
        Errno::result(unsafe { libc::sync_file_range(inode.file.as_raw_fd(), 0, 0, flags) })?;
        if start.elapsed() > CLEAN_FILE_TIME {
            self.dirty_files += 1;
            if self.dirty_files == DIRTY_FILES_MAX {
                syncfs(&inode.file)?;
            }
        }
        Ok(())
    }
}
