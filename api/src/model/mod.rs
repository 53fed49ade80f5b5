//! The objects of a cluster.
//!
//! A `spec` is written by the user, a `status` by the system. The system edits a spec only to roll a failed update back, if
//! the user has asked for that.
//!
//! All maps are ordered, so that each manager makes the same decisions from them.

mod account;
mod alert;
mod aside;
mod auto_update;
mod awaited;
mod backup;
mod certificate;
mod cluster;
mod cluster_limits;
mod companion;
mod confidential;
mod consent;
mod container;
mod copies;
mod log_archive;

mod data_change;
mod data_path;
mod device_request;
mod distance;
mod dns;
mod docker_folder;
mod feature;
mod finding;
mod id;
mod image;
mod job;
mod join_token;
mod level;
mod load;
mod mount;
mod network;
mod node;
mod node_work;
mod payload;
mod platform;
mod power;
mod progress;
mod proven;

mod hidden_settings;
mod record;
mod recovery;
mod release;
mod release_watch;
mod repository;
mod resources;
mod restore_source;
mod route;
mod schedule;
mod service;
mod service_stop;
mod site_answer;
mod site_report;
mod source;
mod stack;
mod stack_clone;
mod standby;
mod stop_order;
mod task;
mod task_lease;
mod task_listing;
mod timeline;
mod traffic;
mod unlock_key;
mod update;
mod variable_marks;
mod volume;
mod volume_backup;
mod volume_plugin;
mod volume_policy;

pub use account::*;
pub use alert::*;
pub use aside::*;
pub use auto_update::*;
pub use awaited::*;
pub use backup::*;
pub use certificate::*;
pub use cluster::*;
pub use cluster_limits::*;
pub use confidential::*;
pub use consent::*;
pub use container::*;
pub use copies::*;
pub use data_change::*;
pub use data_path::*;
pub use device_request::*;
pub use distance::*;
pub use dns::*;
pub use docker_folder::*;
pub use feature::*;
pub use finding::*;
pub use id::*;
pub use image::*;
pub use job::*;
pub use join_token::*;
pub use level::*;
pub use load::*;
pub use log_archive::*;
pub use message::{Advice, Command, Cost, Cure, Message, Quoted, Reason, cheapest_first};
pub use mount::*;
pub use network::*;
pub use node::*;
pub use node_work::*;
pub use payload::*;
pub use platform::*;
pub use progress::*;
pub use proven::*;
pub use stack_clone::*;

pub use hidden_settings::{compose_key, is_hidden};
pub use record::*;
pub use recovery::*;
pub use release::*;
pub use release_watch::*;
pub use repository::*;
pub use resources::*;
pub use restore_source::*;
pub use route::*;
pub use schedule::*;
pub use service::*;
pub use service_stop::*;
pub use site_answer::*;
pub use site_report::*;
pub use source::*;
pub use stack::*;
pub use standby::*;
pub use stop_order::*;
pub use task::*;
pub use task_lease::*;
pub use task_listing::*;
pub use timeline::*;
pub use traffic::*;
pub use unlock_key::*;
pub use update::*;
pub use variable_marks::*;
pub use volume::*;
pub use volume_backup::*;
pub use volume_plugin::*;
pub use volume_policy::*;

use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Milliseconds since the Unix epoch, UTC. The manager that proposes a change sets it; the state never reads a clock.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// Milliseconds by which a past event may be dated in the future, because the clocks of machines differ.
    const CLOCK_ERROR_MS: u64 = 3_600_000;

    /// Returns true if this time of a past event is so far after `now` that one of the two clocks was wrong.
    #[must_use]
    pub fn is_far_after(self, now: Self) -> bool {
        self.since_ms(now) > Self::CLOCK_ERROR_MS
    }

    /// Returns this time of a past event, or the epoch if it [is far after](Self::is_far_after) `now`. So a wait that has
    /// begun by a clock that was ahead ends with the correction of that clock.
    #[must_use]
    pub fn or_long_ago(self, now: Self) -> Self {
        if self.is_far_after(now) {
            Self(0)
        } else {
            self
        }
    }

    /// Like [`Self::or_long_ago`], for the end of a wait that takes at most `wait_max_ms`.
    #[must_use]
    pub fn within(self, wait_max_ms: u64, now: Self) -> Self {
        self.or_long_ago(now.plus_ms(wait_max_ms))
    }

    /// Returns this time plus `ms` milliseconds, saturating.
    #[must_use]
    pub fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add_unsigned(ms))
    }

    /// Returns this time minus `ms` milliseconds, saturating.
    #[must_use]
    pub fn minus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_sub_unsigned(ms))
    }

    /// Returns the milliseconds from `earlier` to this time, or 0 if `earlier` is later.
    #[must_use]
    pub fn since_ms(self, earlier: Self) -> u64 {
        u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0)
    }
}

/// Labels by their keys.
pub type Labels = BTreeMap<String, String>;

/// Revision and times of an object's changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Meta {
    /// Time of creation.
    pub created_at: Timestamp,
    /// Time of the last change.
    pub updated_at: Timestamp,
    /// Raft log index of the last change. An update names the revision that it is based on.
    pub revision: u64,
}
