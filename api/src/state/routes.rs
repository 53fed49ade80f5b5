//! Queries on routes.

use super::{State, Stored};
use crate::model::{
    AutomaticRollback, Certificate, DnsZone, ForwardAuth, Network, PayloadData, Protocol, Release,
    ReleaseResult, Route, RouteSecret, RouteSettings, Service, ServiceSpec, TaskTemplate,
    UpdateState, is_in_zone, is_private_host,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

impl State {
    /// Returns the settings of all routes.
    #[must_use]
    pub fn route_settings(&self) -> &RouteSettings {
        static DEFAULT: LazyLock<RouteSettings> = LazyLock::new(RouteSettings::default);
        match self.record::<RouteSettings>("") {
            Some(stored) => stored.content,
            None => &DEFAULT,
        }
    }

    /// Returns the services that have routes.
    pub fn routed_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let ids = self.indexes.routed_services.iter();
        ids.filter_map(|id| self.services.get(id))
    }

    /// Returns all routes with their services. The dashboard's has none.
    pub fn routes(&self) -> impl Iterator<Item = (&Route, Option<&Arc<Service>>)> {
        let of_services = self.routed_services().flat_map(|service| {
            let routes = service.spec.routes.iter();
            routes.map(move |route| (route, Some(service)))
        });
        let dashboard = self.route_settings().dashboard.iter();
        of_services.chain(dashboard.map(|route| (route, None)))
    }

    /// Returns the release that the services of a stack have, unless it has worked.
    #[must_use]
    pub fn unproven(&self, service: &Service) -> Option<&Release> {
        let release = self.applied_releases(service.spec.stack.as_deref()?).next();
        release.filter(|it| self.is_unproven(it))
    }

    /// Returns the last release of a service's stack that has worked, while a later one has not.
    #[must_use]
    pub fn worked_release(&self, service: &Service) -> Option<&Release> {
        let mut earlier = self.applied_releases(&self.unproven(service)?.stack);
        earlier.find(|it| it.result == ReleaseResult::Succeeded)
    }

    /// Returns true if a change by hand has given the service that made a release fail a configuration that works.
    #[must_use]
    pub fn is_mended(&self, release: &Release) -> bool {
        if let Some(back) = release.returned() {
            return self.is_changed_after_return(release, back);
        }
        let is_mended = |service: &Arc<Service>| {
            service
                .update
                .iter()
                .any(|it| it.state == UpdateState::Completed)
                && !release.has(&service.spec.name, &service.spec.template)
        };
        let mut updates = self
            .services_of_stack(&release.stack)
            .flat_map(|it| &it.update);
        release.result == ReleaseResult::Failed
            && self
                .service_by_name(&release.culprit)
                .is_some_and(is_mended)
            && updates.all(|it| it.state.has_ended())
    }

    /// Returns true if a change by hand has worked since the stack returned from a release.
    fn is_changed_after_return(&self, release: &Release, back: &AutomaticRollback) -> bool {
        let target = self
            .applied_releases(&release.stack)
            .find(|other| other.number == back.to)
            .map(|target| self.as_served(target));
        let mut is_changed = false;
        for service in self.services_of_stack(&release.stack) {
            let spec = &service.spec;
            let expected = if back.leaves_out(&spec.name) {
                Some(release)
            } else {
                target.as_ref()
            };
            match service.update.as_ref().map(|update| update.state) {
                Some(UpdateState::Completed) => {
                    is_changed |=
                        expected.is_some_and(|expected| !expected.has(&spec.name, &spec.template));
                }
                Some(state) if !state.has_ended() => return false,
                _ => {}
            }
        }
        is_changed
    }

    /// Returns true until an applied release has worked. If a change by hand has replaced it, that change has to work.
    pub(super) fn is_unproven(&self, release: &Release) -> bool {
        if release.result != ReleaseResult::Replaced {
            return release.result != ReleaseResult::Succeeded && !self.is_mended(release);
        }
        let mut earlier = self.applied_releases(&release.stack);
        let worked = earlier.find(|it| it.result == ReleaseResult::Succeeded);
        self.services_of_stack(&release.stack).any(|service| {
            let mut proven = self.indexes.proven_services.get(&service.id).into_iter();
            (service.update.iter()).any(|update| update.state != UpdateState::Completed)
                && worked
                    .is_some_and(|it| proven.any(|old| it.has(&old.spec.name, &old.spec.template)))
        })
    }

    /// Returns the routes of the last working release of a service's stack, while a later one has not worked.
    pub fn worked_routes<'a>(
        &'a self,
        service: &Service,
    ) -> impl Iterator<Item = (&'a ServiceSpec, &'a Route)> + use<'a> {
        let specs = self
            .worked_release(service)
            .into_iter()
            .flat_map(|it| &it.services);
        specs.flat_map(|spec| spec.routes.iter().map(move |route| (spec, route)))
    }

    /// Returns the routes that a release has dropped, and that are served until it has worked: those that it replaces with
    /// another address, and guarded ones, whose paths a shorter route or a wildcard would open.
    #[must_use]
    pub fn kept_routes(&self) -> Vec<(&Service, &Route)> {
        let mut kept: Vec<(&Service, &Route)> = Vec::new();
        for service in self.routed_services() {
            let routes = &service.spec.routes;
            for (spec, old) in self.worked_routes(service) {
                let is_guarded =
                    !old.allow.is_empty() || old.basic_auth.is_some() || old.forward_auth.is_some();
                let is_covered = routes.iter().any(|it| it.covers(old));
                let is_added = |new: &Route| !spec.routes.iter().any(|old| old.is_at(new));
                let is_replaced = spec.name == service.spec.name && routes.iter().any(is_added);
                let is_free = || {
                    let ports = self.route_ports();
                    let mut all = self
                        .routes()
                        .map(|it| it.0)
                        .chain(kept.iter().map(|it| it.1));
                    let dashboard = &self.route_settings().dashboard;
                    old.node_ports()
                        .iter()
                        .all(|port| ports.contains(port) || !self.is_published(*port))
                        && dashboard.iter().all(|it| it.host != old.host)
                        && !all.any(|it| it.is_at(old))
                };
                if (is_replaced || (is_guarded && is_covered)) && is_free() {
                    kept.push((self.service_by_name(&spec.name).unwrap_or(service), old));
                }
            }
        }
        kept
    }

    fn is_published(&self, port: u16) -> bool {
        let mut on_hosts = self.services.values().flat_map(|it| &it.spec.ports);
        self.ingress_port_holder(Protocol::Tcp, port).is_some()
            || on_hosts.any(|it| (it.protocol, it.published) == (Protocol::Tcp, port))
    }

    /// Returns [`Self::routes`] and [`Self::kept_routes`].
    pub fn routes_in_force(&self) -> impl Iterator<Item = (&Route, Option<&Service>)> {
        let kept = self.kept_routes().into_iter();
        let own = self
            .routes()
            .map(|(route, of)| (route, of.map(AsRef::as_ref)));
        own.chain(kept.map(|(service, route)| (route, Some(service))))
    }

    /// Returns the service that has the route with this URL.
    #[must_use]
    pub fn route_holder(&self, url: &str) -> Option<&Arc<Service>> {
        self.services.get(self.indexes.routes.get(url)?)
    }

    /// Returns the services that the newest release of a service's stack is removing, with each route that they had.
    pub fn stand_ins<'a>(
        &'a self,
        service: &'a Service,
    ) -> impl Iterator<Item = (&'a Arc<Service>, &'a Route)> {
        let newest = service
            .spec
            .stack
            .iter()
            .flat_map(|stack| self.applied_releases(stack).take(1));
        let leaving = newest.flat_map(|release| &release.leaving);
        leaving.flat_map(|it| {
            self.services
                .get(&it.service)
                .into_iter()
                .cycle()
                .zip(&it.routes)
        })
    }

    /// Returns the TCP ports that the routes need on the nodes that serve them.
    #[must_use]
    pub fn route_ports(&self) -> BTreeSet<u16> {
        let ports = self.routes().flat_map(|(route, _)| route.node_ports());
        ports.copied().collect()
    }

    /// Returns the content of a route's secret.
    #[must_use]
    pub fn route_secret(&self, secret: &RouteSecret) -> Option<&PayloadData> {
        Some(&self.payloads.get(&secret.payload?)?.spec.data)
    }

    /// Returns the hosts of all `https://` routes. A host with a certificate of the user's has the route that names it; of
    /// several, the one with the newest secret. Includes the wildcards whose certificates these hosts use.
    #[must_use]
    pub fn https_hosts(&self) -> BTreeMap<&str, Option<&Route>> {
        let created = |route: Option<&Route>| {
            let id = route?.certificate.as_ref()?.payload?;
            Some(self.payloads.get(&id)?.meta.created_at)
        };
        let mut hosts = BTreeMap::new();
        let all = self.routes_in_force().map(|(route, _)| route);
        for route in all.filter(|route| route.https) {
            let own = hosts.entry(route.host.as_str()).or_insert(None);
            if created(Some(route)) > created(*own) {
                *own = Some(route);
            }
        }
        let automatic = hosts.iter().filter(|(_, own)| own.is_none());
        for wildcard in Vec::from_iter(automatic.filter_map(|(host, _)| self.shared_wildcard(host)))
        {
            hosts.entry(wildcard).or_insert(None);
        }
        hosts
    }

    /// Returns the wildcard whose certificate a host uses in place of an order of its own.
    #[must_use]
    pub fn shared_wildcard(&self, host: &str) -> Option<&str> {
        let wildcard = &self.record::<Certificate>(host)?.content.wildcard;
        (!wildcard.is_empty() && self.zone_of(wildcard).is_some()).then_some(wildcard)
    }

    /// Returns the innermost zone that contains a name.
    #[must_use]
    pub fn zone_of(&self, name: &str) -> Option<Stored<'_, DnsZone>> {
        let zones = self.records::<DnsZone>();
        (zones.filter(|zone| is_in_zone(name, zone.name))).max_by_key(|zone| zone.name.len())
    }

    /// Returns true if the cluster's own CA signs a host's certificate. Another CA than the default one may serve the private
    /// names of a zone.
    #[must_use]
    pub fn signs_itself(&self, host: &str) -> bool {
        let settings = self.route_settings();
        let has_own_ca =
            !settings.acme_email.is_empty() && settings.directory() != crate::model::LETS_ENCRYPT;
        is_private_host(host) && !(has_own_ca && self.zone_of(host).is_some())
    }

    /// Returns the service that checks the requests for a route of `owner`.
    #[must_use]
    pub fn checker(&self, owner: &ServiceSpec, auth: &ForwardAuth) -> Option<&Arc<Service>> {
        let in_stack = owner.stack.as_ref().and_then(|stack| {
            let found = self.service_by_name(&format!("{stack}_{}", auth.service));
            found.filter(|found| found.spec.stack == owner.stack)
        });
        in_stack.or_else(|| self.service_by_name(&auth.service))
    }

    /// Returns the services that check the requests of routes, once for each route.
    pub fn checkers(&self) -> impl Iterator<Item = &Arc<Service>> {
        let routes = self.routes();
        routes.filter_map(|(route, owner)| self.checker(&owner?.spec, route.forward_auth.as_ref()?))
    }

    /// Returns the network on which proxies reach the tasks of a template: an encrypted one if there is any, and among
    /// equals the first that is not internal.
    #[must_use]
    pub fn route_network(&self, template: &TaskTemplate) -> Option<&Arc<Network>> {
        let attached = template.networks.iter();
        let networks = attached.filter_map(|on| self.networks.get(&on.network));
        networks.min_by_key(|network| (!network.spec.encrypted, network.spec.internal))
    }

    /// Returns the reason why a service can't have this configuration beside the routes and published ports of the others.
    #[must_use]
    pub fn route_conflict(&self, spec: &ServiceSpec) -> Option<String> {
        let dashboard = self.route_settings().dashboard.as_ref();
        let is_other = |service: &&Arc<Service>| service.spec.name != spec.name;
        for route in &spec.routes {
            let url = route.url();
            if let Some(other) = self.route_holder(&url).filter(is_other) {
                return Some(format!(
                    "route {url} belongs to service {}",
                    other.spec.name
                ));
            }
            // Pages of the same host could act with the rights of a user who is logged in.
            if dashboard.is_some_and(|dashboard| dashboard.host == route.host) {
                return Some(format!("route {url}: this host belongs to the dashboard"));
            }
            for port in route.node_ports() {
                let holder = self.ingress_port_holder(Protocol::Tcp, *port);
                let holder = holder.and_then(|id| self.services.get(&id));
                if let Some(other) = holder.filter(is_other) {
                    return Some(format!(
                        "route {url} needs port {port}/tcp, which is published by service {}",
                        other.spec.name
                    ));
                }
            }
        }
        let published = spec.ingress_ports.iter();
        let mut published = published.filter(|port| port.protocol == Protocol::Tcp);
        published.find_map(|port| {
            let others = self.routes();
            let others = others.filter(|(_, service)| service.as_ref().is_none_or(is_other));
            let mut all = spec.routes.iter().chain(others.map(|(route, _)| route));
            let route = all.find(|route| route.node_ports().contains(&port.published))?;
            Some(format!(
                "port {}/tcp is needed by route {}",
                port.published,
                route.url()
            ))
        })
    }
}
