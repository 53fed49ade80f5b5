//! The record of what a stack has run at each time. Needs [`LEVEL_0_6`](super::LEVEL_0_6).

use super::{Release, ServiceSpec, Timestamp};
use crate::wire::Proto;

/// The configurations that a stack has had. The record has the stack's name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Timeline {
    /// The oldest first. Each lasts until the next one begins.
    pub entries: Vec<TimelineEntry>,
}

/// One configuration of all services, as its difference from a release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct TimelineEntry {
    /// Time at which it began to serve, by the leader's clock.
    pub from: Timestamp,
    /// Number of the release.
    pub release: u32,
    /// Creation of that release. A later stack of the same name uses the numbers again.
    pub released_at: Timestamp,
    /// Services that the release has otherwise or lacks, as after `service update`.
    pub changed: Vec<ServiceSpec>,
    /// Names of the release's services that had been removed.
    pub absent: Vec<String>,
}

impl TimelineEntry {
    /// Returns the entry's release with the services that really ran.
    #[must_use]
    pub fn applied_to(&self, release: &Release) -> Release {
        let mut ran = release.clone();
        ran.services.retain(|spec| {
            !self.absent.contains(&spec.name)
                && self.changed.iter().all(|changed| changed.name != spec.name)
        });
        ran.services.extend(self.changed.iter().cloned());
        ran.services.sort_by(|a, b| a.name.cmp(&b.name));
        ran
    }
}
