//! The part of a cluster that a change of some services or policies can affect.

use super::mounts::shared_sources;
use api::model::{ClusterVolume, Service, ServiceSpec};
use api::state::State;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

/// Services, and all volumes and folders that they mount. No service outside it mounts one of these.
#[derive(Debug, Default)]
pub struct Scope {
    /// Names of the services.
    pub services: BTreeSet<String>,
    names: BTreeSet<String>,
    /// Beginnings of the names that have placeholders. Such a name may become any text after that.
    beginnings: BTreeSet<String>,
}

impl Scope {
    /// Adds a configuration of a service.
    pub fn add_service(&mut self, spec: &ServiceSpec) {
        self.services.insert(spec.name.clone());
        self.services
            .extend(spec.template.host_service().map(str::to_owned));
        shared_sources(&spec.template).for_each(|name| self.add_data(name));
    }

    /// Adds a volume or folder, whose name may have placeholders.
    pub fn add_data(&mut self, name: &str) {
        match name.split_once("{{") {
            Some((beginning, _)) => self.beginnings.insert(beginning.to_owned()),
            None => self.names.insert(name.to_owned()),
        };
    }

    /// Adds all services that share data or namespaces with the scope, directly or through others.
    pub fn complete(&mut self, state: &State) {
        let (mut added, mut asked) = (BTreeSet::new(), BTreeSet::new());
        loop {
            let mut candidates = Vec::from_iter(self.services(state));
            if self.beginnings.is_empty() {
                let names = self
                    .names
                    .iter()
                    .chain(&self.services)
                    .filter(|it| asked.insert((*it).clone()));
                candidates.extend(names.flat_map(|name| state.services_linked_to(name)));
            } else {
                candidates.extend(
                    state
                        .services()
                        .values()
                        .map(|it| state.with_data_in_use(it)),
                );
            }
            candidates.retain(|it| {
                !added.contains(&it.id) && self.is_linked(&it.spec) && added.insert(it.id)
            });
            if candidates.is_empty() {
                return;
            }
            candidates.iter().for_each(|it| self.add_service(&it.spec));
        }
    }

    fn is_linked(&self, spec: &ServiceSpec) -> bool {
        self.services.contains(&spec.name)
            || spec
                .template
                .host_service()
                .is_some_and(|host| self.services.contains(host))
            || shared_sources(&spec.template).any(|name| self.has_data(name))
    }

    /// Returns the stored volumes of the scope.
    pub fn volumes<'a>(&self, state: &'a State) -> impl Iterator<Item = &'a Arc<ClusterVolume>> {
        let (all, scans) = (state.volumes(), !self.beginnings.is_empty());
        let named = self
            .names
            .iter()
            .filter(move |_| !scans)
            .filter_map(|name| all.get(name.as_str()));
        named.chain(
            scans
                .then(|| all.values())
                .into_iter()
                .flatten()
                .filter(|it| self.has_data(&it.name)),
        )
    }

    /// Returns the services of the scope that a state has, with all data that their tasks write.
    pub fn services<'a>(&self, state: &'a State) -> impl Iterator<Item = &'a Service> {
        let services = self
            .services
            .iter()
            .filter_map(|name| state.service_by_name(name));
        services.map(|it| state.with_data_in_use(it))
    }

    /// Returns true if a name, which may have placeholders, can be that of data in the scope.
    #[must_use]
    pub fn has_data(&self, name: &str) -> bool {
        let begins = |set: &BTreeSet<String>, beginning: &str| {
            let mut later = set.range::<str, _>((Bound::Included(beginning), Bound::Unbounded));
            later.next().is_some_and(|it| it.starts_with(beginning))
        };
        self.beginnings.iter().any(|it| name.starts_with(it))
            || match name.split_once("{{") {
                Some((beginning, _)) => {
                    begins(&self.names, beginning) || begins(&self.beginnings, beginning)
                }
                None => self.names.contains(name),
            }
    }
}
