//! Chooses the probes that an update needs, and adds their results to the report that the judge reads.

use super::{Evidence, Role, ServiceObservation, servers, site};
use api::model::{FailedRequests, PageReport, PortReport, ServicePorts, SiteReport, Timestamp};

pub use super::site::are_decisive;

/// The probes that are worth sending now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probes {
    None,
    /// The ports of the databases. The pages would still reach an earlier version, or none.
    Ports,
    PortsAndPages,
}

/// The results of one round of probes.
#[derive(Debug, Clone, Default)]
pub struct Round {
    pub asked_at: Timestamp,
    pub answered_at: Timestamp,
    /// The answers, without their times. `None` if only ports were probed.
    pub pages: Option<Vec<PageReport>>,
    pub ports: Vec<ServicePorts>,
    pub failed_requests: Option<FailedRequests>,
}

impl Evidence {
    /// Returns the probes whose results can change the verdict.
    #[must_use]
    pub fn wanted_probes(&self) -> Probes {
        let observations = &self.observations;
        let Some(report) = &observations.site else {
            return Probes::None;
        };
        if site::needs_probes(&self.baseline, observations)
            && servers::serving_since(observations).is_some()
        {
            return Probes::PortsAndPages;
        }
        let may_be_starting = servers::servers(observations)
            .filter(|service| service.role == Role::Database && service.last_ready_at().is_some())
            .any(|database| {
                let ports = report.ports_of(&database.name);
                ports.is_none_or(|ports| ports.listens_since.is_none())
            });
        if may_be_starting {
            Probes::Ports
        } else {
            Probes::None
        }
    }

    /// Returns true if probes may change the verdict, now or later.
    #[must_use]
    pub fn may_need_probes(&self) -> bool {
        site::needs_probes(&self.baseline, &self.observations)
            || self.servers().any(|service| service.role == Role::Database)
    }

    /// Returns the changed services whose ports the judge needs.
    pub fn servers(&self) -> impl Iterator<Item = &ServiceObservation> {
        servers::servers(&self.observations)
    }

    /// Returns true if each changed service that has to listen does, by the last report.
    #[must_use]
    pub fn are_servers_reachable(&self) -> bool {
        self.observations.site.as_ref().is_some_and(|report| {
            report.has_pages && servers::all_listen(&self.baseline, &self.observations, report)
        })
    }

    /// Returns true if real requests count: the pages have passed with the present tasks.
    #[must_use]
    pub fn has_started(&self) -> bool {
        self.observations.site.as_ref().is_some_and(|report| {
            site::is_current(report, &self.observations)
                && report.pages.iter().all(|page| page.passed_at.is_some())
        })
    }

    /// Returns the report after a further round.
    #[must_use]
    pub fn next_report(&self, round: Round) -> SiteReport {
        let mut report = SiteReport {
            asked_at: round.asked_at,
            answered_at: round.answered_at,
            has_pages: round.pages.is_some(),
            failed_requests: round.failed_requests,
            ..SiteReport::default()
        };
        for ports in round.ports {
            report.ports.push(self.next_ports(ports, round.asked_at));
        }
        for page in round.pages.into_iter().flatten() {
            report.pages.push(self.next_page(page, &report));
        }
        report
    }

    /// Adds the time since which a service listens on as many ports as before. It may have moved a port, or chosen a random one.
    fn next_ports(&self, ports: ServicePorts, asked_at: Timestamp) -> PortReport {
        let before = self.baseline.ports_of(&ports.service);
        let wanted_count = before.map_or(0, |before| before.open.len()).max(1);
        let earlier = self.observations.site.as_ref();
        let earlier_since =
            earlier.and_then(|report| report.ports_of(&ports.service)?.listens_since);
        PortReport {
            listens_since: since(ports.open.len() >= wanted_count, earlier_since, asked_at),
            ports,
        }
    }

    /// Adds the times of a page. It has to pass again after each new task, since an earlier answer may have come from an old one.
    fn next_page(&self, mut page: PageReport, report: &SiteReport) -> PageReport {
        let serving_since = servers::serving_since(&self.observations).unwrap_or(report.asked_at);
        let earlier = self
            .observations
            .site
            .iter()
            .flat_map(|earlier| &earlier.pages)
            .find(|earlier| earlier.url == page.url && earlier.port == page.port);
        let earlier = earlier.cloned().unwrap_or_default();
        let passed_at = earlier.passed_at.filter(|at| *at >= serving_since);

        let is_wrong = site::is_wrong(&self.baseline, &self.observations, &page);
        let has_passed = passed_at.is_some()
            || (!is_wrong && servers::have_started(&self.baseline, &self.observations, report));
        let has_erred = earlier.erring_since.is_some()
            || site::is_error(&self.baseline, &self.observations, report, &page);
        let counts = is_wrong && !site::may_be_of_earlier_version(&self.observations, &page);
        // All count from the answer, so that one probe which waits behind a slow request fails nothing.
        let now = report.answered_at;
        page.passed_at = since(has_passed, passed_at, now);
        page.wrong_since = since(counts, earlier.wrong_since, now);
        page.erring_since = since(counts && has_erred, earlier.erring_since, now);
        page
    }
}

/// Returns the time since which a condition holds. An earlier leader's clock may have been ahead.
fn since(holds: bool, earlier: Option<Timestamp>, now: Timestamp) -> Option<Timestamp> {
    holds.then(|| earlier.unwrap_or(now).min(now))
}

/// Returns true if two reports differ only in the times of their rounds, and in the number of requests that have failed.
#[must_use]
pub fn is_same(old: &SiteReport, new: &SiteReport) -> bool {
    let same_requests = match (&old.failed_requests, &new.failed_requests) {
        (Some(old), Some(new)) => old.page == new.page && are_decisive(old) == are_decisive(new),
        (old, new) => old.is_none() && new.is_none(),
    };
    same_requests
        && old.has_pages == new.has_pages
        && old.pages == new.pages
        && old.ports == new.ports
}
