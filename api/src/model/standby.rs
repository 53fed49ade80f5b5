//! Standby copies: whole instants of volumes on other nodes, from which services continue when their node is lost.
//!
//! ```text
//! chosen ─► active ◄─► spare ─► obsolete      (deleted: the volume and its other standbys have the data)
//!                        ▲ └──► superseded    (set aside: no other copy has the data)
//! a node reports it ─────┘
//! ```

use super::{
    ClusterVolume, CopyId, CopyState, Disconnect, MountSource, NodeId, Overlap, ServiceSpec,
    Timestamp,
};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum number of standby copies of a volume.
pub const STANDBY_COPIES_MAX: u32 = 8;
/// Shortest interval between two rounds in milliseconds.
pub const STANDBY_EVERY_MIN_MS: u64 = 1_000;
/// Longest interval between two rounds in milliseconds: a week.
pub const STANDBY_EVERY_MAX_MS: u64 = 7 * 24 * 3_600_000;
/// Lowest limit of the bandwidth in bytes per second.
pub const STANDBY_BANDWIDTH_MIN: u64 = 16 << 10;
/// Default lease in milliseconds of a service with a standby. With the grace period, it leaves 6 s of a 30 s failover for an
/// election and the start.
pub const STANDBY_LEASE_MS: u64 = 12_000;
/// Number of superseded identities that a volume keeps.
const SUPERSEDED_MAX: usize = 16;

/// Standby copies that a volume should have (`x-standby`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
pub struct StandbyPolicy {
    /// Number of nodes with a copy.
    pub copies: u32,
    /// Milliseconds between the starts of two rounds.
    pub every_ms: u64,
    /// Trigger of a promotion.
    pub failover: Failover,
    /// Limit for each copy in bytes per second.
    pub bandwidth: Option<u64>,
}

impl Default for StandbyPolicy {
    fn default() -> Self {
        Self {
            copies: 1,
            every_ms: 60_000,
            failover: Failover::Manual,
            bandwidth: None,
        }
    }
}

impl StandbyPolicy {
    /// Returns the policy of two volumes that fail over together.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            copies: self.copies.max(other.copies),
            every_ms: self.every_ms.min(other.every_ms),
            failover: self.failover.min(other.failover),
            bandwidth: self.bandwidth.into_iter().chain(other.bandwidth).min(),
        }
    }

    /// Returns true if all numbers are within their limits.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        (1..=STANDBY_COPIES_MAX).contains(&self.copies)
            && (STANDBY_EVERY_MIN_MS..=STANDBY_EVERY_MAX_MS).contains(&self.every_ms)
            && self
                .bandwidth
                .is_none_or(|limit| limit >= STANDBY_BANDWIDTH_MIN)
    }
}

impl Disconnect {
    /// Returns the settings of a service that fails over with a standby. A promotion waits for its lease.
    #[must_use]
    pub fn with_standby(self) -> Self {
        match self.exclusive {
            true => self,
            false => Self {
                exclusive: true,
                stop_after_ms: self.stop_after_ms.or(Some(STANDBY_LEASE_MS)),
            },
        }
    }
}

impl ServiceSpec {
    /// Returns the named volumes that are directories of a node, with their placeholders.
    pub fn plain_volumes(&self) -> impl Iterator<Item = &str> {
        let mounts = self.template.container.mounts.iter();
        mounts.filter_map(|mount| match &mount.source {
            MountSource::Volume(name) if mount.options.driver_opts.is_empty() => {
                Some(name.as_str())
            }
            _ => None,
        })
    }

    /// Makes a service of [`failing_over`] exclusive, unless its other settings rule that or a failover out.
    pub fn prepare_failover(&mut self) {
        let may_overlap = self.schedule.iter().any(|it| it.overlap == Overlap::Allow);
        if self.mode.replicas().is_some() && !self.template.placement.ignore_volumes && !may_overlap
        {
            self.template.disconnect = self.template.disconnect.with_standby();
        }
    }
}

/// Returns the services with volumes that fail over together with the `mounted` ones. They share a node through these volumes,
/// through others, or through namespaces.
#[must_use]
pub fn failing_over<'s>(
    specs: &[&'s ServiceSpec],
    mut mounted: BTreeSet<&'s str>,
) -> Vec<&'s ServiceSpec> {
    let mut names = BTreeSet::new();
    loop {
        let count = (names.len(), mounted.len());
        for spec in specs {
            let host = spec.template.host_service();
            if names.contains(spec.name.as_str())
                || host.is_some_and(|host| names.contains(host))
                || spec.plain_volumes().any(|own| mounted.contains(own))
            {
                names.extend(host.into_iter().chain([spec.name.as_str()]));
                mounted.extend(spec.plain_volumes());
            }
        }
        if count == (names.len(), mounted.len()) {
            let is_found = |spec: &&ServiceSpec| {
                names.contains(spec.name.as_str()) && spec.plain_volumes().next().is_some()
            };
            return specs.iter().copied().filter(is_found).collect();
        }
    }
}

/// Trigger of a promotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum Failover {
    /// `clusterctl volume promote`.
    Manual,
    /// The loss of the volume's node or files.
    Automatic,
}

/// Standby copy of a volume on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct Standby {
    /// The node.
    pub node: NodeId,
    /// Host name of the node.
    pub hostname: String,
    /// State of the copy.
    pub state: StandbyState,
    /// Identity of the copy from which its instant was taken, as the node reports it. Absent before the first whole instant.
    pub source: Option<CopyId>,
    /// Identity of another copy that may overwrite it: the successor of `source` after a move, a promotion or a restore.
    pub follows: Option<CopyId>,
    /// The copy in `follows` has other data than `source`, as after a restore.
    pub is_outdated: bool,
    /// Time of an instant that the node has had. Most rounds don't store theirs, so the current one may be later.
    pub taken_at: Option<Timestamp>,
    /// Reason why the copy falls behind; empty if it doesn't.
    pub trouble: String,
    /// The last round has failed for lack of disk space on the node.
    pub is_full: bool,
}

impl Standby {
    /// Returns a standby without data.
    #[must_use]
    pub fn new(node: NodeId, hostname: &str, state: StandbyState) -> Self {
        Self {
            node,
            hostname: hostname.to_owned(),
            state,
            source: None,
            follows: None,
            is_outdated: false,
            taken_at: None,
            trouble: String::new(),
            is_full: false,
        }
    }

    /// Returns true if it has data that the copy with this identity must not overwrite unasked.
    #[must_use]
    pub fn is_held(&self, home: Option<CopyId>) -> bool {
        self.source.is_some() && self.source != home && (home.is_none() || self.follows != home)
    }

    /// Returns true if it has an earlier instant of the data in the copy with this identity.
    #[must_use]
    pub fn has_data_of(&self, home: Option<CopyId>) -> bool {
        self.source.is_some() && !self.is_held(home) && (self.source == home || !self.is_outdated)
    }
}

/// State of a [`Standby`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum StandbyState {
    /// The copy receives rounds.
    Active,
    /// The copy receives no rounds, and stays until the active ones are complete.
    Spare,
    /// The leader deletes the copy.
    Obsolete,
    /// The leader sets the copy aside.
    Superseded,
}

/// Standby copy, as its node reports it. A round changes the report only if the source changes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct StandbyReport {
    /// Identity of the copy from which the instant was taken. Absent before the first whole instant.
    pub source: Option<CopyId>,
}

/// Properties of a move that continues with a standby's instant, without the last changes of the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct Promotion {
    /// Time of the instant, by the clock of the node that took it.
    pub taken_at: Timestamp,
    /// Identity of the copy from which this volume's instant was taken.
    pub source: CopyId,
    /// Time of the decision.
    pub at: Timestamp,
    /// Trigger.
    pub failover: Failover,
    /// Continues although the source's node has the volumes.
    pub is_forced: bool,
    /// Host name of the source's node, which may be removed later.
    pub from: String,
    /// Other nodes whose standbys have a later instant, or one of unknown age. These are set aside.
    pub newer: Vec<NodeId>,
    /// End of the WAL archive, if the standby has received all of it. Needs [`LEVEL_0_6`](super::LEVEL_0_6).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed_until: Option<Timestamp>,
}

impl Promotion {
    /// Returns the instant and its age at the decision, for messages.
    #[must_use]
    pub fn instant(&self) -> String {
        let copy = instant_text(self.taken_at, self.at);
        match self.replayed_until {
            Some(_) => format!("{copy} and all later commits in its WAL archive"),
            None => copy,
        }
    }
}

/// Returns a text such as `2026-01-02T03:04:05Z (1m30s old)`.
#[must_use]
pub fn instant_text(taken_at: Timestamp, now: Timestamp) -> String {
    let time = jiff::Timestamp::from_second(taken_at.0.div_euclid(1_000)).unwrap_or_default();
    format!("{time} ({} old)", seconds_text(now.since_ms(taken_at)))
}

/// Returns milliseconds as in a Compose file, such as `1m30s`, rounded up to seconds.
#[must_use]
pub fn seconds_text(ms: u64) -> String {
    let length = jiff::SignedDuration::from_secs(ms.div_ceil(1_000).cast_signed());
    format!("{length:#}").replace(' ', "")
}

impl ClusterVolume {
    /// Returns the standby copy on a node.
    #[must_use]
    pub fn standby_on(&self, node: NodeId) -> Option<&Standby> {
        self.standbys.iter().find(|standby| standby.node == node)
    }

    /// Returns the standby copy on a node, for a change.
    pub fn standby_mut(&mut self, node: NodeId) -> Option<&mut Standby> {
        let mut standbys = self.standbys.iter_mut();
        standbys.find(|standby| standby.node == node)
    }

    /// Closes the copy on a node for containers. The leader sets it aside once it can, also after the machine has joined again.
    pub fn supersede(&mut self, node: NodeId) {
        if let Some(id) = self.copy_on(node).and_then(|copy| copy.id) {
            self.superseded.insert(0, id);
            self.superseded.truncate(SUPERSEDED_MAX);
        }
        self.set_state(node, CopyState::Superseded);
    }

    /// Has the standbys set aside instead of overwritten, because they may be all that is left of a replaced copy.
    pub fn supersede_standbys(&mut self) {
        for standby in self.standbys.iter_mut().filter(|own| own.source.is_some()) {
            standby.state = StandbyState::Superseded;
        }
    }

    /// Supersedes the standbys with data that a node's copy lacks, before a restore gives that copy the identity `new`.
    pub fn supersede_held_standbys(&mut self, node: NodeId, new: CopyId) {
        #[cfg(feature = "sabotage")]
        if crate::sabotage::has(crate::sabotage::Bug::HeldStandbyOverwritten) {
            return;
        }
        let copy = self.copy_on(node);
        if self.is_stale(node) || copy.is_some_and(|copy| copy.id == Some(new)) {
            return;
        }
        let old = copy
            .filter(|copy| copy.state != CopyState::Missing)
            .and_then(|copy| copy.id);
        for standby in self.standbys.iter_mut().filter(|own| own.is_held(old)) {
            standby.state = StandbyState::Superseded;
        }
    }

    /// Lets the copy with this identity overwrite the standbys, because a user has given it other data.
    pub fn replace_data(&mut self, id: CopyId) {
        for standby in &mut self.standbys {
            (standby.follows, standby.is_outdated) = (Some(id), true);
        }
    }
}
