//! Replicated state of a cluster: openraft, with the log in sled and snapshots in files.
//!
//! [`Handle`] opens the store, proposes changes, and reads and watches the state. Modules import downwards only:
//!
//! - `open`: opens the store. `recover`: reads or replaces the store of a stopped manager.
//! - `bootstrap`, `membership_change`, `election_order`, `leader_term`, `members`, `propose`, `health`, `handle`: the
//!   parts of [`Handle`].
//! - `compaction`: decides when to take a snapshot and purge the log. `network`, `addresses`: connections that follow a
//!   manager's address.
//! - `state_machine`: applies entries to [`api::state::State`]. `proposal_cache`, `watch`, `snapshots`: used by it.
//! - `raft_log`: openraft's log storage, on top of `log_store`, which contains everything that concerns sled.
//! - `reserve`: disk space for the time when the disk is full.
//! - `codec`, `encryption`, `snapshot_file`: formats on disk. [`wire`]: openraft's messages as protobuf.
//!
//! Invariants:
//! - An acknowledged write is durable on a majority of the managers: `fdatasync` has returned, not only sled's `flush`.
//! - Writes to the log keep their order.
//! - After a crash a snapshot is whole or not there.
//! - A watcher misses no change without a request to read the whole state.
//! - Unreadable data is an error. It is never skipped.
//! - State is encrypted before it reaches the disk.

mod addresses;
pub mod atomic_dir;
mod bootstrap;
mod codec;
mod compaction;
mod disk;
mod election_order;
mod encryption;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod handle;
mod health;
mod leader_term;
mod leadership;
mod log_store;
mod members;
mod membership_change;
mod network;
mod open;
mod options;
mod position;
mod proposal_cache;
mod propose;
mod raft_log;
pub mod recover;
mod reserve;
mod snapshot_file;
mod snapshots;
mod state_machine;
mod types;
mod watch;
pub mod wire;

#[cfg(test)]
mod tests;

pub use disk_encryption::DataKey;
pub use error::{OpenError, ProposeError};
pub use handle::Handle;
pub use health::Health;
pub use leader_term::LeaderTerm;
pub use leadership::Leadership;
pub use log_store::SyncSummary;
pub use members::ManagerState;
pub use options::Options;
pub use position::{Floor, Position};
pub use snapshots::SnapshotData;
pub use state_machine::Raft;
pub use types::{Outcome, Peer, Proposal, TypeConfig};
pub use watch::{Applied, EventBuffer, WatchEvent, Watcher};
