//! Queries on routes.

use super::State;
use crate::model::{
    Network, PayloadData, Protocol, Route, RouteSecret, RouteSettings, Service, ServiceSpec,
    TaskTemplate,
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

    /// Returns the service that has the route with this URL.
    #[must_use]
    pub fn route_holder(&self, url: &str) -> Option<&Arc<Service>> {
        self.services.get(self.indexes.routes.get(url)?)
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
    /// several, the one with the newest secret.
    #[must_use]
    pub fn https_hosts(&self) -> BTreeMap<&str, Option<&Route>> {
        let created = |route: Option<&Route>| {
            let id = route?.certificate.as_ref()?.payload?;
            Some(self.payloads.get(&id)?.meta.created_at)
        };
        let mut hosts = BTreeMap::new();
        for (route, _) in self.routes().filter(|(route, _)| route.https) {
            let own = hosts.entry(route.host.as_str()).or_insert(None);
            if created(Some(route)) > created(*own) {
                *own = Some(route);
            }
        }
        hosts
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
