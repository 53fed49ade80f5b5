//! Routes of a deploy: their secrets and network, their hand-over between services, and their conflicts. Pure.

mod conflicts;
pub(super) mod restrictions;
#[cfg(test)]
mod tests;

pub use conflicts::host_port_conflict;

use super::{Ids, Plan};
use crate::proxies::serving_nodes;
use api::model::{
    LEVEL_0_5, Message, NetworkAttachment, NetworkId, NetworkSpec, Protocol, Route, Service,
    ServiceSpec, StackSpec,
};
use api::state::{Op, State};
use api::{advice, message, warning};
use std::collections::{BTreeMap, BTreeSet};

/// Network of the services that have routes and no other network.
const NETWORK: &str = "routes";

/// Something that only one service can have at a time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Url(String),
    /// A port that routes need.
    Routed(u16),
    /// A port that is published on all nodes.
    Published(u16),
}

/// Returns the TCP ports that a service publishes on all nodes.
fn published(spec: &ServiceSpec) -> impl Iterator<Item = u16> {
    let ports = spec.ingress_ports.iter();
    let ports = ports.filter(|port| port.protocol == Protocol::Tcp);
    ports.map(|port| port.published).filter(|port| *port != 0)
}

impl Plan {
    /// Takes from the stack's services the routes and ports that the file gives to others. No order of the services'
    /// updates would allow a swap. As a separate step, it also keeps them out of the configuration for a rollback.
    pub(super) fn release_routes(&mut self, stack: &StackSpec) {
        let mut claims: BTreeMap<Claim, BTreeSet<&str>> = BTreeMap::new();
        for (name, service) in &stack.services {
            let routes = &service.spec.routes;
            let urls = routes.iter().map(|route| Claim::Url(route.url()));
            let ports = routes.iter().flat_map(Route::node_ports);
            let all = urls.chain(ports.map(|port| Claim::Routed(*port)));
            for claim in all.chain(published(&service.spec).map(Claim::Published)) {
                claims.entry(claim).or_default().insert(name.as_str());
            }
        }
        let services: Vec<_> = self.state.services_of_stack(&stack.name).cloned().collect();
        for there in services {
            let name = there.spec.name.as_str();
            let is_claimed = |claim: Claim| {
                let by = claims.get(&claim);
                by.is_some_and(|by| by.iter().any(|other| *other != name))
            };
            let mut spec = there.spec.clone();
            spec.routes.retain(|route| {
                let mut ports = route.node_ports().iter();
                !is_claimed(Claim::Url(route.url()))
                    && !ports.any(|port| is_claimed(Claim::Published(*port)))
            });
            spec.ingress_ports.retain(|port| {
                let claims = [
                    Claim::Routed(port.published),
                    Claim::Published(port.published),
                ];
                port.protocol != Protocol::Tcp || !claims.into_iter().any(is_claimed)
            });
            if spec != there.spec && self.push(update(&there, spec)) {
                self.released.insert(there.id);
            }
        }
    }

    /// Gives the routes of a service their secrets and a network. Returns false after a problem.
    pub(super) fn prepare_routes(
        &mut self,
        spec: &mut ServiceSpec,
        ids: &Ids,
        new_id: &mut impl FnMut() -> u128,
    ) -> bool {
        let name = spec.name.clone();
        let there = self.state.service_by_name(&name).cloned();
        let old: &[Route] = there.as_ref().map_or(&[], |there| &there.spec.routes);
        for secret in spec.routes.iter_mut().flat_map(Route::secrets_mut) {
            // A client that has read the service keeps its versions.
            if !old
                .iter()
                .flat_map(Route::secrets)
                .any(|old| *old == *secret)
            {
                secret.payload = ids.payloads.get(&secret.key()).copied();
            }
            // A missing secret has been reported already.
            if secret.payload.is_none() {
                return false;
            }
        }
        let count = self.problems.len();
        // A certificate that has expired doesn't prevent other changes of its service.
        for route in spec.routes.iter().filter(|route| !old.contains(route)) {
            let checked = check_secrets(&self.state, route)
                .and_then(|()| crate::certificates::own::check_own(&self.state, route, self.at));
            if let Err(problem) = checked {
                let url = route.url();
                self.problems
                    .push(message!("service {name}: route {url}: {problem}"));
            }
        }
        self.problems
            .extend(conflicts::with_others(&self.state, spec));
        if !spec.routes.is_empty()
            && spec.template.networks.is_empty()
            && let Some(network) = self.route_network(new_id)
        {
            let aliases = vec![name];
            spec.template.networks = vec![NetworkAttachment { network, aliases }];
        }
        self.problems.len() == count
    }

    fn route_network(&mut self, new_id: &mut impl FnMut() -> u128) -> Option<NetworkId> {
        if let Some(network) = self.state.network_by_name(NETWORK) {
            return Some(network.id);
        }
        let spec = NetworkSpec {
            name: NETWORK.into(),
            ..NetworkSpec::default()
        };
        self.new_network(&spec, NetworkId(new_id()))
    }

    /// Checks the routes after all changes, and adds their URLs and remarks to the reply. `names` are the deployed services.
    pub(super) fn finish_routes<'a>(
        &mut self,
        before: &State,
        names: impl Iterator<Item = &'a String>,
    ) {
        let services = names.filter_map(|name| self.state.service_by_name(name));
        let specs: Vec<&ServiceSpec> = services.map(|service| &service.spec).collect();
        if self.problems.is_empty() {
            self.problems = conflicts::of_result(before, &self.state, &specs);
        }
        let routes: Vec<&Route> = specs.iter().flat_map(|spec| &spec.routes).collect();
        self.reply.urls = routes.iter().map(|route| route.url()).collect();
        self.reply.urls.sort();
        self.reply.add_remarks(notes(&self.state, &routes));
    }
}

fn update(there: &Service, spec: ServiceSpec) -> Op {
    Op::UpdateService {
        id: there.id,
        spec: Box::new(spec),
        vips: there.vips.clone(),
        at_revision: there.meta.revision,
        update: None,
    }
}

/// Checks that the proxies can read a route's secrets as they are. No error quotes their content.
fn check_secrets(state: &State, route: &Route) -> Result<(), String> {
    for secret in route.secrets() {
        let payload = secret.payload.and_then(|id| state.payloads().get(&id));
        if payload.is_some_and(|payload| payload.spec.is_template) {
            return Err(format!(
                "{} is a template, which only tasks can use; remove its template driver",
                secret.key()
            ));
        }
    }
    if let Some(page) = &route.error_page
        && state
            .route_secret(page)
            .is_some_and(|it| str::from_utf8(it.as_bytes()).is_err())
    {
        return Err(format!(
            "{} is not text in UTF-8; save the page in that encoding",
            page.key()
        ));
    }
    let Some(secret) = &route.basic_auth else {
        return Ok(());
    };
    let data = state.route_secret(secret);
    let text = data.and_then(|data| str::from_utf8(data.as_bytes()).ok());
    let text = text.ok_or_else(|| {
        format!(
            "{} is not text in UTF-8; create it with `htpasswd -nB USER`",
            secret.key()
        )
    })?;
    support::htpasswd::parse(text).map_err(|reason| format!("{}: {reason}", secret.key()))?;
    Ok(())
}

/// Returns the steps that are left to the user before these routes answer with a trusted certificate.
pub fn notes(state: &State, routes: &[&Route]) -> Vec<Message> {
    if routes.is_empty() {
        return Vec::new();
    }
    let mut notes = restrictions::remarks(state, routes);
    if serving_nodes(state).is_empty() {
        notes.push(api::model::no_route_node_note());
    }
    let mut nodes = state.nodes().values().map(|node| &node.description);
    if routes.iter().any(|route| route.health_path.is_some())
        && let Some(old) = nodes.find(|node| node.feature_level() < LEVEL_0_5)
    {
        notes.push(warning!(
            "node {} runs an earlier version, so its tasks ignore health_path", old.hostname;
            "upgrade clusterd there"
        ));
    }
    let hosts = state.https_hosts();
    let secure = routes.iter().filter(|route| route.https);
    let names = secure.map(|route| route.host.as_str());
    let automatic = names.filter(|host| matches!(hosts.get(host), Some(None)));
    let (private, public): (BTreeSet<&str>, BTreeSet<&str>) =
        automatic.partition(|host| state.signs_itself(host));
    if let Some(first) = public.first()
        && state.route_settings().acme_email.is_empty()
    {
        let others = match public.len() {
            1 => " gets".to_owned(),
            count => format!(" and {} more get", count - 1),
        };
        notes.push(
            warning!("{first}{others} no certificate")
                .joined(" ", advice!("until you run {command}" => set_acme_email())),
        );
    }
    if !private.is_empty() {
        notes.push(api::model::route_ca_note());
    }
    notes
}
