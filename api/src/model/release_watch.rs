//! The facts by which a release is judged, and its automatic rollback. Needs [`LEVEL_0_6`](super::LEVEL_0_6).

use super::{AnswerKind, Message, Release, ReleaseGroup, SiteAnswer, SiteReport, Timestamp};
use crate::advice;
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
    /// True if the leader probes the site. It ends with the release's success.
    pub awaits_site: bool,
    /// Changed service that has kept crashing since the release succeeded; empty if there is none.
    pub crashing: String,
    /// Results of the probes since `switched_at`. This and the following fields need [`LEVEL_0_7`](super::LEVEL_0_7).
    pub report: Option<SiteReport>,
    /// Time at which the services got their configurations: at the switch, at a retry, or at the automatic rollback.
    pub switched_at: Option<Timestamp>,
    /// Number of the release that served before this one, although a worker of it had failed.
    pub served_before: Option<u32>,
    /// Absent if no service starts beside its old version.
    pub group: Option<ReleaseGroup>,
    /// Two versions don't fit in memory, so all services stop first, whatever their `order`.
    pub lacks_memory: bool,
}

impl ReleaseWatch {
    /// Returns true while the new tasks of a group are candidates.
    #[must_use]
    pub fn awaits_promotion(&self) -> bool {
        self.group
            .as_ref()
            .is_some_and(|group| group.promoted_at.is_none())
    }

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
    /// Path of the page that has given `after`; empty if there was no redirect. Needs [`LEVEL_0_7`](super::LEVEL_0_7).
    pub redirected_to: String,
    /// `before` is the answer of an earlier version, because the running one had broken it. Needs [`LEVEL_0_7`](super::LEVEL_0_7).
    pub is_inherited: bool,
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

    /// Returns a text such as ` (at /login, after a redirect)`; empty if there was no redirect.
    #[must_use]
    pub fn redirect_note(&self) -> String {
        if self.redirected_to.is_empty() {
            return String::new();
        }
        let path = crate::text::inert(&self.redirected_to);
        format!(" (at {path}, after a redirect)")
    }

    /// Returns the settings that usually cause `after` behind a proxy; empty for other answers.
    #[must_use]
    pub fn usual_fix(&self) -> Message {
        if self.after.kind == AnswerKind::RedirectLoop {
            return advice!(
                "let the program trust the header X-Forwarded-Proto, as with SECURE_PROXY_SSL_HEADER in Django or config.assume_ssl in Rails"
            );
        }
        if matches!(self.after.status, 400 | 403) {
            return advice!(
                "if that is not intended, let the program accept the route's host name, as with ALLOWED_HOSTS in Django or config.hosts in Rails"
            );
        }
        Message::default()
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
    /// The only services that are rolled back, because a migration has run and the site works. Empty if the whole stack is.
    /// This and `migrations` need [`LEVEL_0_7`](super::LEVEL_0_7).
    pub only: Vec<String>,
    /// Jobs that other services wait for, and that the failed release has run.
    pub migrations: Vec<String>,
}

impl AutomaticRollback {
    /// Returns true if a service keeps the failed release's version because of its data.
    #[must_use]
    pub fn keeps_for_data(&self, service: &str) -> bool {
        self.stays.iter().any(|staying| staying.service == service)
    }

    /// Returns true if the site keeps the failed release's version, and only workers are rolled back.
    #[must_use]
    pub fn keeps_site(&self) -> bool {
        !self.only.is_empty()
    }

    /// Returns true if a service keeps the failed release's version, for any reason.
    #[must_use]
    pub fn leaves_out(&self, service: &str) -> bool {
        let is_rolled_back = !self.keeps_site() || self.only.iter().any(|name| name == service);
        !is_rolled_back || self.keeps_for_data(service)
    }

    /// Returns true if no service keeps the failed release's version.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.stays.is_empty() && !self.keeps_site()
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
    /// Leaves out the times and lists of the judge that managers before 0.7.0 would drop. All managers must store the same state.
    pub fn drop_fields_of_0_7(&mut self) {
        self.watch.switched_at = None;
        self.watch.served_before = None;
        self.failed_images.clear();
        for check in &mut self.watch.checks {
            check.is_inherited = false;
        }
        if let Some(rollback) = &mut self.rollback {
            rollback.only.clear();
            rollback.migrations.clear();
        }
    }

    /// Returns the rollback, once it has given the services their earlier configurations.
    #[must_use]
    pub fn returned(&self) -> Option<&AutomaticRollback> {
        self.rollback
            .as_ref()
            .filter(|back| matches!(back.step, RollbackStep::Switched | RollbackStep::Done))
    }

    /// Returns the rollback, if it has taken the site back to the earlier release.
    #[must_use]
    pub fn undone(&self) -> Option<&AutomaticRollback> {
        self.returned().filter(|rollback| !rollback.keeps_site())
    }

    /// Returns true if the rollback has ended, no service has stayed for its data, and the earlier version works.
    #[must_use]
    pub fn has_returned_well(&self) -> bool {
        let is_done = self.returned().is_some_and(|rollback| {
            rollback.step == RollbackStep::Done
                && rollback.stays.is_empty()
                && rollback.problem.is_empty()
        });
        is_done && !self.watch.checks.iter().any(SiteCheck::has_regressed)
    }

    /// Returns true while the leader works on the rollback, provided that no later release has taken its place.
    #[must_use]
    pub fn is_returning(&self) -> bool {
        self.rollback
            .as_ref()
            .is_some_and(|back| matches!(back.step, RollbackStep::Due | RollbackStep::Switched))
    }
}
