//! Makes a file share the blocks of another one, on file systems such as XFS and Btrfs.

use std::fs::File;
use std::os::fd::AsRawFd;

use crate::inode::{Inode, file_type};

/// A smaller file is copied: a clone waits until the source's pages are on the disk.
const FILE_BYTES_MIN: i64 = 256 << 10;
/// A multiple of the block size of each file system.
const PROBE_BYTES: u64 = 64 << 10;

/// Returns true if `source` is worth a clone and the file system can make one in `target`. Then
/// the start of `target` is that of `source`.
pub fn probe(source: &Inode, target: &File) -> bool {
    file_type(&source.stat) == libc::S_IFREG
        && source.stat.st_size >= FILE_BYTES_MIN
        && clone_start(&source.file, target, PROBE_BYTES)
}

/// Clones all of `source` into `target`, which must not be longer. Returns false if that fails.
pub fn clone(source: &File, target: &File) -> bool {
    // The length 0 stands for the whole file.
    clone_start(source, target, 0)
}

fn clone_start(source: &File, target: &File, len: u64) -> bool {
    let range = libc::file_clone_range {
        src_fd: source.as_raw_fd().into(),
        src_offset: 0,
        src_length: len,
        dest_offset: 0,
    };
    // SAFETY: both descriptors are open, and `range` outlives the call.
    unsafe { libc::ioctl(target.as_raw_fd(), libc::FICLONERANGE, &raw const range) == 0 }
}
