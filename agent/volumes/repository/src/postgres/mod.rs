//! The files of PostgreSQL 15 and later. A container has written them, so no link in them is followed.

mod commits;
mod folder;

pub(crate) use commits::{Commits, has_foreign_page};
pub use folder::{Control, DataFolder, Log};

/// Beginning of the names of our replication slots. The rest is the identity of the archive.
pub const SLOT_PREFIX: &str = "clusterd_";

/// Returns the little-endian number of `length` bytes at `offset`. Missing bytes count as 0.
fn number(bytes: &[u8], offset: usize, length: usize) -> u64 {
    let mut whole = [0; 8];
    if let Some(own) = bytes.get(offset..offset + length) {
        whole[..length].copy_from_slice(own);
    }
    u64::from_le_bytes(whole)
}
