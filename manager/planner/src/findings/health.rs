//! The health of a service, which every list and count shows. It follows from the findings, so they never disagree.

use super::{jobs, proxies, services};
use api::model::{Finding, FindingKind, Health, Service, Severity, SubjectKind, Timestamp};
use api::state::State;
use std::collections::BTreeMap;

/// The gravest severity of the findings about each service and route.
pub struct Severities(BTreeMap<(SubjectKind, String), Health>);

impl Severities {
    pub fn of(findings: &[Finding]) -> Self {
        let mut all = BTreeMap::new();
        for found in findings {
            let health = match (found.severity, found.kind) {
                (_, kind)
                    if found.object.kind == SubjectKind::Cluster && kind != FindingKind::Route =>
                {
                    continue;
                }
                (Severity::Fault, _) => Health::Fault,
                (Severity::Warning, _) => Health::Warning,
                (_, FindingKind::Starting) => Health::Starting,
                _ => continue,
            };
            let known = all
                .entry((found.object.kind, found.object.name.clone()))
                .or_insert(health);
            *known = health.min(*known);
        }
        Self(all)
    }

    /// Applies only the rules that concern these services.
    pub fn for_services<'a>(
        state: &State,
        all: impl Iterator<Item = &'a Service>,
        now: Timestamp,
    ) -> Self {
        let mut found = proxies::findings(state);
        found.extend(super::load::findings(state, now));
        found.extend(crate::certificates::report::findings(state, now));
        for service in all {
            found.extend(services::findings(state, service, now));
            found.extend(jobs::findings(service, now));
        }
        Self::of(&found)
    }

    pub fn health(&self, service: &Service) -> Health {
        let spec = &service.spec;
        if service.is_off() {
            return Health::Stopped;
        }
        let routes = spec.routes.iter().flat_map(|route| {
            let certificate = route
                .https
                .then(|| (SubjectKind::Route, route.host.clone()));
            [
                (SubjectKind::Route, route.url()),
                (SubjectKind::Cluster, String::new()),
            ]
            .into_iter()
            .chain(certificate)
        });
        let objects = routes.chain([(SubjectKind::Service, spec.name.clone())]);
        let found = objects.filter_map(|object| self.0.get(&object));
        found.min().copied().unwrap_or(Health::Healthy)
    }
}
