//! Cuts a file into the blocks that are compared and sent.

use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use sha2::{Digest, Sha256};

use crate::extents;
use crate::inode::Inode;

/// A block ends at a multiple of this size, at a hole or at the end of the file.
pub const BLOCK_BYTES: usize = 32 << 10;

/// The first half of a SHA-256.
pub type Hash = [u8; 16];

pub fn hash(data: &[u8]) -> Hash {
    let mut hash = Hash::default();
    hash.copy_from_slice(&Sha256::digest(data)[..16]);
    hash
}

pub struct Blocks<'a> {
    inode: &'a Inode,
    extent: Range<u64>,
}

impl<'a> Blocks<'a> {
    pub fn new(inode: &'a Inode) -> Self {
        Self {
            inode,
            extent: 0..0,
        }
    }

    /// Returns the offset and data of the next block. Stops at the size that the file had when it
    /// was opened, or earlier if the file has shrunk.
    pub fn read<'b>(&mut self, buffer: &'b mut [u8]) -> io::Result<Option<(u64, &'b [u8])>> {
        let Inode { file, stat } = self.inode;
        if self.extent.is_empty() {
            match extents::first(file, self.extent.end..stat.st_size as u64)? {
                Some(extent) => self.extent = extent,
                None => return Ok(None),
            }
        }
        let offset = self.extent.start;
        self.extent.start = (offset + 1)
            .next_multiple_of(BLOCK_BYTES as u64)
            .min(self.extent.end);
        let data = &mut buffer[..(self.extent.start - offset) as usize];
        match file.read_exact_at(data, offset) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            result => result.map(|()| Some((offset, &*data))),
        }
    }
}
