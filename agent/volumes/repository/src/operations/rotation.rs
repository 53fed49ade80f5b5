//! Chooses the part of the data that a check reads.
//!
//! Checks take the packs in the order of their IDs, and each continues after the last pack of the one before. So they cover
//! all packs, however irregularly they run. The repository has that position, so it outlasts leaders and clusters.

use std::time::{Duration, SystemTime};

use rustic_core::Id;
use serde::{Deserialize, Serialize};

use super::Session;
use crate::cipher::id_of;
use crate::error::Result;
use crate::store::CHECK_POSITION;

/// Number of checks that read all data, unless [`PART_BYTES_MAX`] limits them.
const PARTS: u64 = 30;
/// Providers charge for downloads.
const PART_BYTES_MAX: u64 = 1_000_000_000;
/// Less than a day, so that each daily check reads a part.
const RECENT: Duration = Duration::from_hours(20);
const FILE_BYTES_MAX: u64 = 1024;

/// End of the last part.
#[derive(Serialize, Deserialize)]
pub(super) struct Position {
    pub pack: Id,
    /// `None` before the first check.
    pub read_at: Option<SystemTime>,
}

impl Position {
    /// Returns the stored position. In a repository that takes no writes, returns a random one, because the stored one would
    /// never advance.
    pub fn load(session: &Session) -> Result<Self> {
        let content = session
            .store
            .read(CHECK_POSITION, None)?
            .unwrap_or_default();
        let stored: Option<Self> = session.cipher.open_file(&content, FILE_BYTES_MAX);
        Ok(match stored {
            Some(stored) if stored.save(session) => stored,
            _ => Self {
                pack: id_of(&rand::random::<[u8; 16]>()),
                read_at: None,
            },
        })
    }

    /// Returns false if the storage refuses the write.
    pub fn save(&self, session: &Session) -> bool {
        let content = session.cipher.seal_file(self);
        session.store.write(CHECK_POSITION, vec![content]).is_ok()
    }

    /// Returns true if a check has read today's part. A time in the future is from a wrong clock, and doesn't count.
    pub fn is_recent(&self) -> bool {
        let age = self.read_at.and_then(|at| at.elapsed().ok());
        age.is_some_and(|age| age < RECENT)
    }
}

/// Returns the packs of the part that begins after the ID `after`: at least one. `packs` has the ID and the size of each pack,
/// sorted by ID.
pub(super) fn part(packs: &[(Id, u64)], after: Id) -> Vec<Id> {
    let total_bytes: u64 = packs.iter().map(|(_, bytes)| bytes).sum();
    let (earlier, later) = packs.split_at(packs.partition_point(|(id, _)| *id <= after));
    let mut part = Vec::new();
    let mut part_bytes = 0;
    for (id, bytes) in later.iter().chain(earlier) {
        let is_full =
            part_bytes >= total_bytes.div_ceil(PARTS) || part_bytes + bytes > PART_BYTES_MAX;
        if is_full && !part.is_empty() {
            break;
        }
        part.push(*id);
        part_bytes += bytes;
    }
    part
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn parts_are_a_thirtieth_or_a_gigabyte_and_cover_all_packs() {
        for (count, per_part, checks) in [
            (0, 0, 1),
            (2, 1, 2),
            (300, 10, 30),
            (301, 11, 28),
            (10_000, 125, 80),
        ] {
            let mut packs: Vec<_> = (0..count)
                .map(|number: u32| (id_of(&number.to_le_bytes()), 8_000_000))
                .collect();
            packs.sort();
            let mut after = id_of(b"anywhere");
            let mut read = BTreeSet::new();
            for _ in 0..checks {
                let part = part(&packs, after);
                assert_eq!(part.len(), per_part, "{count} packs");
                after = part.last().copied().unwrap_or(after);
                read.extend(part);
            }
            assert_eq!(read.len(), packs.len());
        }
    }
}
