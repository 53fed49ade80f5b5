//! The Raft log on disk: everything that concerns sled.
//!
//! [`LogStore`] appends, reads, truncates, purges and syncs entries, and keeps three small records: the vote, the
//! committed log id and the purged log id. The rest of the crate uses only the names that this file exports.
//!
//! From the bottom up:
//! - `entry_key.rs`: keys of entries in sled; `recent_entries.rs`: the newest entries in memory.
//! - `damage_scan.rs`: finds damage in sled's file, which sled itself drops silently.
//! - `database.rs`: opens sled and translates its errors.
//! - `durable_position.rs`: a file that records how far the log is durable.
//! - `flusher.rs`: group commit; `sync_times.rs`: durations of the last syncs.
//! - `preallocate.rs`: makes each sync cheaper.
//! - `store.rs`: the store itself; `read.rs`, `purge.rs`, `startup_check.rs` and `open.rs` add to it.

mod appended_bytes;
mod damage_scan;
mod database;
mod durable_position;
mod entry_key;
mod flusher;
mod open;
mod preallocate;
mod purge;
mod purge_queue;
mod read;
mod recent_entries;
mod startup_check;
mod store;
mod sync_times;
#[cfg(test)]
mod tests;

pub(crate) use appended_bytes::AppendedBytes;
pub(crate) use store::{LogCloser, LogStore};
pub use sync_times::SyncSummary;
