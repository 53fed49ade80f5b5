//! Limits on the resources that an archive or a registry can make the store use.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::fault::Fault;

/// Limits of one load or pull.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum unpacked size of all layers together, in bytes. Also limits an archive's blobs.
    pub unpacked_bytes_max: u64,
    /// Maximum number of entries in all layers together. Also limits the archive itself.
    pub entries_max: u64,
    /// Maximum length of a path in an archive, in bytes.
    pub path_bytes_max: u64,
    /// Maximum size of a manifest, index or config, and of an entry's extended headers, in bytes.
    pub metadata_bytes_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            unpacked_bytes_max: 64 << 30,
            entries_max: 5_000_000,
            path_bytes_max: 4096,
            metadata_bytes_max: 4 << 20,
        }
    }
}

impl From<Limits> for volume_data::tar_reader::Limits {
    fn from(limits: Limits) -> Self {
        Self {
            header_bytes_max: limits.metadata_bytes_max,
            path_bytes_max: limits.path_bytes_max,
            sparse_bytes_max: limits.unpacked_bytes_max,
        }
    }
}

/// Resources used so far by one load or pull. Shared by its threads.
pub(crate) struct Budget {
    pub(crate) limits: Limits,
    bytes: AtomicU64,
    entries: AtomicU64,
}

impl Budget {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            bytes: AtomicU64::new(0),
            entries: AtomicU64::new(0),
        }
    }

    /// Counts unpacked bytes. Fails above the limit.
    pub(crate) fn take_bytes(&self, n: u64) -> Result<(), Fault> {
        let used = self.bytes.fetch_add(n, Ordering::Relaxed).saturating_add(n);
        within(
            "unpacked size in bytes",
            used,
            self.limits.unpacked_bytes_max,
        )
    }

    /// Counts one entry of an archive. Fails above the limit.
    pub(crate) fn take_entry(&self) -> Result<(), Fault> {
        let used = self
            .entries
            .fetch_add(1, Ordering::Relaxed)
            .saturating_add(1);
        within("number of entries", used, self.limits.entries_max)
    }
}

/// Returns an error if `value` exceeds `limit`.
pub(crate) fn within(quantity: &'static str, value: u64, limit: u64) -> Result<(), Fault> {
    if value <= limit {
        Ok(())
    } else {
        Err(Fault::TooLarge { quantity, limit })
    }
}
