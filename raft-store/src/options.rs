//! Settings of a store.

use crate::error::OpenError;
use api::model::NodeId;
use disk_encryption::DataKey;
use openraft::{Config, SnapshotPolicy};
use std::ops::Range;
use std::path::PathBuf;

/// Most entries in one replication message.
const ENTRIES_PER_MESSAGE: u64 = 256;
/// Time limit for sending a snapshot, ms.
const SNAPSHOT_TIMEOUT_MS: u64 = 120_000;

/// Settings of a store.
#[derive(Debug, Clone)]
pub struct Options {
    /// Directory of the store.
    pub dir: PathBuf,
    /// Key that the store is encrypted with.
    pub key: DataKey,
    /// Node of this manager.
    pub node: NodeId,
    /// Address at which the other managers reach this one, `host:port`.
    pub addr: String,
    /// Interval of the leader's heartbeats, ms.
    pub heartbeat_ms: u64,
    /// Election timeout, ms. The end of the range is also the leader's lease: after it the followers stand for election
    /// one after the other (`election_order.rs`). Without a known leader, a manager waits a random time from this
    /// range.
    pub election_ms: Range<u64>,
    /// Number of entries between two snapshots, at least 1.
    pub snapshot_every: u64,
    /// Bytes of entries after which a snapshot is due. If the last snapshot was larger, its size counts instead.
    pub snapshot_bytes: u64,
    /// Bytes that are set aside for the time when the disk is full. With 0, a full disk stops the store.
    pub reserve_bytes: u64,
    /// True if this manager may stand for election from the start. See [`crate::Handle::enable_elections`].
    pub elections_enabled: bool,
}

impl Options {
    /// Default of [`Options::snapshot_bytes`].
    pub const SNAPSHOT_BYTES: u64 = 64 << 20;
    /// Default of [`Options::reserve_bytes`].
    pub const RESERVE_BYTES: u64 = 64 << 20;

    pub(crate) fn config(&self) -> Result<Config, OpenError> {
        if self.snapshot_every == 0 {
            return Err(OpenError::Settings("snapshots every 0 entries".into()));
        }
        let config = Config {
            cluster_name: "clusterd".into(),
            heartbeat_interval: self.heartbeat_ms,
            election_timeout_min: self.election_ms.start,
            election_timeout_max: self.election_ms.end,
            enable_pre_vote: Some(true),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_every),
            // Back to the snapshot before the last one, in case the last is damaged, and a fifth more for followers
            // that are a little behind.
            max_in_snapshot_log_to_keep: self.snapshot_every + self.snapshot_every / 5,
            max_payload_entries: ENTRIES_PER_MESSAGE,
            install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
            enable_elect: self.elections_enabled,
            // A restarted leader that continued its old term without a new entry could not tell which of its
            // acknowledged entries are committed, and a read could miss them.
            enable_leader_restore: Some(false),
            // A manager that has lost entries gets them again. Until then, `position.rs` limits its votes.
            allow_log_reversion: Some(true),
            ..Config::default()
        };
        config
            .validate()
            .map_err(|e| OpenError::Settings(e.to_string()))
    }
}
