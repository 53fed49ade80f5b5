//! The configurations of a change with the access rules that their routes inherit.

use super::Sites;
use api::model::{Route, Service, ServiceId, ServiceSpec};
use api::state::State;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Configurations before and after a change, as the proxies apply them.
pub struct InForce<'a> {
    before: BTreeMap<ServiceId, ServiceSpec>,
    after: BTreeMap<ServiceId, Option<Cow<'a, ServiceSpec>>>,
}

impl<'a> InForce<'a> {
    /// Resolves a change that gives some services the configurations in `next`. `None` removes one.
    #[must_use]
    pub fn of(state: &'a State, next: &BTreeMap<ServiceId, Option<&'a ServiceSpec>>) -> Self {
        let mut in_force = Self {
            before: BTreeMap::new(),
            after: BTreeMap::new(),
        };
        if next.is_empty() {
            return in_force;
        }
        let old_sites: Sites<'_> = state.routes().map(|(route, _)| route).collect();
        let unchanged = state
            .routed_services()
            .filter(|service| !next.contains_key(&service.id))
            .map(|service| &service.spec);
        let new_sites: Sites<'_> = unchanged
            .chain(next.values().flatten().copied())
            .flat_map(|spec| &spec.routes)
            .collect();

        for (id, spec) in next {
            let resolved = spec.map(|spec| new_sites.resolve(spec));
            in_force.after.insert(*id, resolved);
        }
        for service in state.routed_services() {
            let Cow::Owned(old) = old_sites.resolve(&service.spec) else {
                continue;
            };
            if !next.contains_key(&service.id) {
                let new = new_sites.resolve(&service.spec);
                if new.routes != old.routes {
                    in_force.after.insert(service.id, Some(new));
                }
            }
            in_force.before.insert(service.id, old);
        }
        in_force
    }

    /// Returns the configuration of a service before the change.
    #[must_use]
    pub fn before<'s>(&'s self, service: &'s Service) -> &'s ServiceSpec {
        self.before.get(&service.id).unwrap_or(&service.spec)
    }

    /// Returns the configurations after the change. Includes the services whose paths only inherit other rules.
    #[must_use]
    pub fn after(&self) -> BTreeMap<ServiceId, Option<&ServiceSpec>> {
        let all = self.after.iter();
        all.map(|(id, spec)| (*id, spec.as_deref())).collect()
    }
}

impl Sites<'_> {
    /// Returns a configuration whose routes have the rules that they inherit.
    #[must_use]
    pub fn resolve<'s>(&self, spec: &'s ServiceSpec) -> Cow<'s, ServiceSpec> {
        if !spec.routes.iter().any(Route::inherits) {
            return Cow::Borrowed(spec);
        }
        let routes = spec.routes.iter();
        Cow::Owned(ServiceSpec {
            routes: routes
                .map(|route| self.in_force(route).into_owned())
                .collect(),
            ..spec.clone()
        })
    }
}
