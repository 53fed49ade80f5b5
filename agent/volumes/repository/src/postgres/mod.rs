//! The files of PostgreSQL 15 and later. A container has written them, so no link in them is followed.

mod commits;
mod folder;
mod identity;

pub(crate) use commits::{Commits, has_foreign_page};
pub use folder::{Control, DataFolder, Log};
pub use identity::Identity;

/// Beginning of the names of our replication slots. The rest is the identity of the archive.
pub const SLOT_PREFIX: &str = "clusterd_";
/// PostgreSQL rounds `max_slot_wal_keep_size` down to segments of 16 MB. This remainder tells our limit from a user's.
pub const LIMIT_MARK_MB: u64 = 7;

/// Removes our slot and limit from the databases in files that begin a new line. Nothing would advance that slot. No server may
/// use the files. Blocks.
pub fn leave_archives(volume: &std::path::Path) -> std::io::Result<()> {
    for folder in DataFolder::find(volume)
        .iter()
        .filter(|folder| !folder.archives().is_empty())
    {
        folder.remove_limit()?;
        folder.remove_slots(SLOT_PREFIX)?;
    }
    Ok(())
}

/// Returns the little-endian number of `length` bytes at `offset`. Missing bytes count as 0.
fn number(bytes: &[u8], offset: usize, length: usize) -> u64 {
    let mut whole = [0; 8];
    if let Some(own) = bytes.get(offset..offset + length) {
        whole[..length].copy_from_slice(own);
    }
    u64::from_le_bytes(whole)
}
