//! Cuts a file into the blocks that are compared and sent.

use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use sha2::{Digest, Sha256};

use crate::extents;
use crate::inode::Inode;

/// A block ends at a multiple of this size, at a hole or at the end of the file.
pub const BLOCK_BYTES: usize = 32 << 10;

/// First byte of each [`block_hash`].
const MARK: u8 = 0xb3;

pub type Hash = [u8; 16];

/// Returns the start of a BLAKE3 hash, which is many times faster than SHA-256 on processors without SHA instructions.
pub fn block_hash(data: &[u8]) -> Hash {
    let mut hash = [MARK; 16];
    hash[1..].copy_from_slice(&blake3::hash(data).as_bytes()[..15]);
    hash
}

/// Returns true if a hash in an index is that of `data`, whose [`block_hash`] may be `known`. The indexes of 0.4.0 and
/// earlier have each block's [`hash`]. Those of their blocks whose hash begins with the mark are sent once more.
pub fn is_unchanged(indexed: Hash, data: &[u8], known: Option<Hash>) -> bool {
    match indexed[0] {
        MARK => indexed == known.unwrap_or_else(|| block_hash(data)),
        _ => indexed == hash(data),
    }
}

/// Returns the first half of a SHA-256.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_compared_with_the_hashes_of_earlier_releases_too() {
        for indexed in [hash(b"same"), block_hash(b"same")] {
            assert!(is_unchanged(indexed, b"same", None));
            assert!(is_unchanged(indexed, b"same", Some(block_hash(b"same"))));
            assert!(!is_unchanged(indexed, b"other", None));
        }
    }
}
