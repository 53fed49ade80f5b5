//! The results of probes and real requests during an update. Needs [`LEVEL_0_7`](super::LEVEL_0_7).
//!
//! The leader stores a report only when something has changed, so a new leader continues with the same deadlines.

use super::{ServicePorts, SiteAnswer, SiteCheck, Timestamp};
use crate::text::plural;
use crate::wire::Proto;

/// The latest round of probes, with the times since which its results have held.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct SiteReport {
    /// Start of the round.
    pub asked_at: Timestamp,
    /// End of the round.
    pub answered_at: Timestamp,
    /// False if the round has only listed ports.
    pub has_pages: bool,
    pub pages: Vec<PageReport>,
    pub ports: Vec<PortReport>,
    /// The page whose real requests fail most clearly.
    pub failed_requests: Option<FailedRequests>,
}

impl SiteReport {
    /// Returns the ports of a service. `None` if it has no ready task, or its node has not listed them.
    #[must_use]
    pub fn ports_of(&self, service: &str) -> Option<&PortReport> {
        self.ports
            .iter()
            .find(|report| report.ports.service == service)
    }
}

/// The answer of a route or a published TCP port.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct PageReport {
    pub service: String,
    /// URL of the route; empty for a published port.
    pub url: String,
    /// Published port; 0 for a route.
    pub port: u16,
    /// Port in the container.
    pub target_port: u16,
    pub answer: SiteAnswer,
    /// Path of the page that has given the answer; empty if there was no redirect.
    pub redirected_to: String,
    /// Time of the first right answer of the new version.
    pub passed_at: Option<Timestamp>,
    /// Start of the present wrong answers.
    pub wrong_since: Option<Timestamp>,
    /// Time of the first of them that a slow start doesn't explain, such as a 500.
    pub erring_since: Option<Timestamp>,
}

impl PageReport {
    /// Returns true if a check has the same address for visitors, whichever service is behind it.
    #[must_use]
    pub fn is_at(&self, check: &SiteCheck) -> bool {
        self.url == check.url && self.port == check.port
    }

    /// Returns the answer that its address gave in a baseline.
    #[must_use]
    pub fn answer_in(&self, baseline: &[SiteCheck]) -> SiteAnswer {
        let check = baseline.iter().find(|check| self.is_at(check));
        check.map(|check| check.before).unwrap_or_default()
    }

    /// Returns its answer beside the one in a baseline.
    #[must_use]
    pub fn compared_with(&self, baseline: &[SiteCheck]) -> SiteCheck {
        SiteCheck {
            service: self.service.clone(),
            url: self.url.clone(),
            port: self.port,
            before: self.answer_in(baseline),
            after: self.answer,
            redirected_to: self.redirected_to.clone(),
            is_inherited: baseline
                .iter()
                .any(|check| self.is_at(check) && check.is_inherited),
        }
    }
}

/// The ports of a service's new task.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct PortReport {
    pub ports: ServicePorts,
    /// Time since which it has as many open ports as before the update, and at least one.
    pub listens_since: Option<Timestamp>,
}

/// Real requests in a row that have failed, for one page that worked before the update.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct FailedRequests {
    /// Service that has the route.
    pub service: String,
    pub method: String,
    /// Host name and path, safe to print.
    pub page: String,
    /// Status of the last one.
    pub status: u16,
    pub count: u32,
    /// Time from the first to the last.
    pub span_ms: u64,
    /// Time at which the leader has read the last one.
    pub last_at: Timestamp,
}

impl FailedRequests {
    /// Returns a text such as `"GET shop.test/cart" answered 500 to 3 requests in a row`.
    #[must_use]
    pub fn text(&self) -> String {
        let request = format!("{} {}", self.method, self.page);
        format!(
            "{request:?} answered {} to {} {}",
            self.status,
            self.count,
            plural(self.count as usize, "request", "requests in a row")
        )
    }
}

/// The baseline and the report of an update outside a release. The record has the name of its service, and ends with the update.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct UpdateWatch {
    /// Start of the update, which identifies it.
    pub started_at: Timestamp,
    /// The service's routes, and its published ports that listened before the update.
    pub checks: Vec<SiteCheck>,
    /// Ports of the service before the update.
    pub listened: Vec<ServicePorts>,
    pub report: Option<SiteReport>,
}
