//! The verdict on a release, and its rollback. Needs [`LEVEL_0_6`](super::LEVEL_0_6).

use super::{Message, Release, SiteAnswer};
use crate::wire::Proto;
use std::collections::BTreeSet;

/// The facts by which the leader judges a release. The sets have names of services.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct ReleaseWatch {
    /// Services that get new tasks, or that differ from the last working release.
    pub changed: BTreeSet<String>,
    /// Services whose failures don't count, because they failed before the release too.
    pub broken_before: BTreeSet<String>,
    /// Services whose images the stack builds.
    pub built: BTreeSet<String>,
    /// Services whose `failure_action` allows the return of the stack. Empty in a rollback.
    pub may_roll_back: BTreeSet<String>,
    /// The stack's routes, and the published ports that listened before the release.
    pub checks: Vec<SiteCheck>,
    /// Ports of the services that ran before the release.
    pub listened: Vec<ServicePorts>,
    /// True until `checks` have passed with all new tasks.
    pub awaits_site: bool,
    /// Changed service that has kept crashing since the release succeeded; empty if there is none.
    pub crashing: String,
}

impl ReleaseWatch {
    /// Returns true if the Compose file lets the stack return after a failure.
    #[must_use]
    pub fn allows_rollback(&self) -> bool {
        !self.may_roll_back.is_empty() && self.changed.is_subset(&self.may_roll_back)
    }
}

/// A route or a published TCP port.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct SiteCheck {
    pub service: String,
    /// URL of the route; empty for a published port.
    pub url: String,
    /// Published port; 0 for a route.
    pub port: u16,
    /// Answer before the switch.
    pub before: SiteAnswer,
    /// Answer at the verdict, or after the rollback.
    pub after: SiteAnswer,
}

impl SiteCheck {
    /// Returns true if both have the same address for visitors, whichever service is behind it.
    #[must_use]
    pub fn is_at(&self, other: &Self) -> bool {
        self.url == other.url && self.port == other.port
    }

    /// Returns true if it worked before the release, and no longer does.
    #[must_use]
    pub fn has_regressed(&self) -> bool {
        self.before.works() && self.after.fails()
    }

    /// Returns the URL, or a text such as `port 8080`.
    #[must_use]
    pub fn title(&self) -> String {
        if self.url.is_empty() {
            format!("port {}", self.port)
        } else {
            self.url.clone()
        }
    }
}

/// TCP ports on which a task of a service listens.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct ServicePorts {
    pub service: String,
    /// Ports that other hosts can reach.
    pub open: BTreeSet<u32>,
    /// Ports on a loopback address.
    pub loopback: BTreeSet<u32>,
}

/// The return of a failed release's stack to an earlier release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct AutomaticRollback {
    /// Number of the earlier release.
    pub to: u32,
    pub step: RollbackStep,
    /// Services that keep the failed release's version.
    pub stays: Vec<StayingService>,
    /// Reason why the return was refused, or why a service doesn't work after it.
    #[proto(marked)]
    pub problem: Message,
}

impl AutomaticRollback {
    /// Returns true if a service keeps the failed release's version.
    #[must_use]
    pub fn leaves_out(&self, service: &str) -> bool {
        self.stays.iter().any(|staying| staying.service == service)
    }
}

/// Progress of a [`AutomaticRollback`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Proto)]
pub enum RollbackStep {
    /// The leader compares the volumes. No service has returned yet.
    #[default]
    Due,
    /// The services have their earlier configurations, and their tasks are replaced.
    Switched,
    /// The site has been measured again.
    Done,
    /// The earlier release can't run any more, so nothing was changed.
    Refused,
}

/// A service that doesn't return, because of its data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct StayingService {
    pub service: String,
    /// Path of the data in its container.
    pub path: String,
    /// The earlier release doesn't mount that data. Otherwise, its image may be unable to read it.
    pub is_new_data: bool,
}

impl Release {
    /// Returns the rollback, once it has given the services their earlier configurations.
    #[must_use]
    pub fn returned(&self) -> Option<&AutomaticRollback> {
        self.rollback
            .as_ref()
            .filter(|back| matches!(back.step, RollbackStep::Switched | RollbackStep::Done))
    }

    /// Returns true while the leader works on the rollback, provided that no later release has taken its place.
    #[must_use]
    pub fn is_returning(&self) -> bool {
        self.rollback
            .as_ref()
            .is_some_and(|back| matches!(back.step, RollbackStep::Due | RollbackStep::Switched))
    }
}
