//! Keeps a commit from answering for the host names and the DNS names of others. Pure.

use super::Check;
use crate::lookup;
use api::model::{NetworkId, Route, ServiceSpec};

/// Returns the aliases and the host name of a service on a network, or nothing if it isn't attached.
fn names_on(spec: &ServiceSpec, network: NetworkId) -> impl Iterator<Item = &String> {
    let attached = spec
        .template
        .networks
        .iter()
        .filter(move |on| on.network == network);
    attached.flat_map(|on| on.aliases.iter().chain(&spec.template.container.hostname))
}

/// Returns true for the name of a service, with or without that of its stack.
fn is_called(spec: &ServiceSpec, name: &str) -> bool {
    let is_short = |stack| spec.name.eq_ignore_ascii_case(&format!("{stack}_{name}"));
    spec.name.eq_ignore_ascii_case(name) || spec.stack.iter().any(is_short)
}

impl Check<'_> {
    pub(super) fn route(&mut self, route: &Route) {
        let holder = self.state.route_holder(&route.url());
        match holder.is_some_and(|holder| self.is_own(holder.spec.stack.as_deref())) {
            true => self.require(false, "host", &route.host),
            false => self.new_host(&route.host),
        }
    }

    /// Checks a host name. The permission for a wildcard leaves out the hosts that another stack serves.
    fn new_host(&mut self, host: &str) {
        let routes: Vec<_> = self.state.routes_in_force().collect();
        let is_listed = routes.iter().any(|(route, _)| route.host == host);
        let served = match host.split_once('.') {
            Some((_, domain)) if !is_listed => format!("*.{domain}"),
            _ => host.to_owned(),
        };
        let mut services = routes
            .iter()
            .filter(|(route, _)| route.host == served)
            .filter_map(|(_, service)| *service);
        let text = format!("not the host {host} (another stack serves it)");
        match services.find(|service| !self.is_own(service.spec.stack.as_deref())) {
            Some(other) if host.starts_with('*') => {
                self.require_exactly(text, format!("service:{}", other.spec.name))
            }
            Some(_) => return self.require_exactly(text, format!("host:{host}")),
            None => {}
        }
        self.require(false, "host", host);
    }

    /// Checks the names that a service gains on a network where other stacks can look them up.
    pub(super) fn dns_names(&mut self, spec: &ServiceSpec, network: &str, aliases: &[String]) {
        let state = self.state;
        let Some(network) = state.network_by_name(network) else {
            return;
        };
        let specs = lookup::services(state)
            .map(|service| &service.spec)
            .filter(|spec| spec.template.one_off.is_none());
        let (own, others): (Vec<_>, Vec<_>) =
            specs.partition(|spec| self.is_own(spec.stack.as_deref()));
        let is_attached = |spec: &ServiceSpec| {
            spec.template
                .networks
                .iter()
                .any(|on| on.network == network.id)
        };
        if self.is_own(network.spec.stack.as_deref())
            && !others.iter().any(|other| is_attached(other))
        {
            return;
        }
        let is_new = |name: &&String| {
            !own.iter()
                .flat_map(|old| names_on(old, network.id))
                .any(|old| old == *name)
        };
        for name in aliases
            .iter()
            .chain(&spec.template.container.hostname)
            .filter(is_new)
        {
            // Many stacks have a `web` on the network of their proxy, so a service may always have its short name.
            let taken = others.iter().find(|other| {
                other.name.eq_ignore_ascii_case(name)
                    || (is_attached(other) && is_called(other, name) && !is_called(spec, name))
                    || (!name.contains("{{")
                        && !is_called(other, name)
                        && names_on(other, network.id).any(|had| had.eq_ignore_ascii_case(name)))
            });
            let mut literals = name.split("{{").filter_map(|part| part.rsplit("}}").next());
            if let Some(other) = taken {
                let text = format!(
                    "not the name {name} on network {} (another service has it)",
                    network.spec.name
                );
                self.require_exactly(text, format!("service:{}", other.name));
            } else if network
                .containers
                .iter()
                .flat_map(|container| &container.names)
                .any(|had| had.eq_ignore_ascii_case(name))
            {
                let text = format!(
                    "not the name {name} on network {} (a container has it)",
                    network.spec.name
                );
                self.require_exactly(text, format!("alias:{}", name.to_ascii_lowercase()));
            } else if literals.any(|part| part.contains('.')) {
                let host = name.to_ascii_lowercase();
                match self.source.settings.allows("host", &host) {
                    true => self.new_host(&host),
                    false => self.require_exactly(
                        format!(
                            "not the name {name} on the shared network {}",
                            network.spec.name
                        ),
                        format!("alias:{host}"),
                    ),
                }
            }
        }
    }
}
