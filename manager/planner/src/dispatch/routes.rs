//! Routes and their secrets, as the nodes that serve them receive them. Pure.

use super::view::{ready_traffic, receives_requests, receives_traffic};
use api::convert;
use api::model::{
    Certificate, ForwardAuth, Node, NodeId, PayloadData, RecordKind, ReleaseResult, Route, Service,
    ServiceSpec, Task, proxy_endpoint,
};
use api::proto::{
    Assignments, Confidential, HostCertificate, RouteBackend, RouteChallenge, RouteKeys,
    RouteTable, ServedRoute,
};
use api::state::{Event, State};
use scheduler::access_rules::{Sites, narrowed};
use scheduler::routes::{is_manager, serves};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A subnet in which no client is.
const NOBODY: &str = "0.0.0.0/32";

/// Routes of one kind of node. Parts that don't change stay the same objects.
#[derive(Debug, Clone, Default)]
struct Share {
    /// Without its `endpoint`.
    table: Arc<RouteTable>,
    keys: Arc<RouteKeys>,
}

/// Changes for one node.
#[derive(Debug, Default)]
pub struct RouteChanges {
    table: Option<RouteTable>,
    keys: Option<RouteKeys>,
}

impl RouteChanges {
    pub fn add_to(self, message: &mut Assignments) {
        (message.routes, message.route_keys) = (self.table, self.keys);
    }
}

/// Routes as the nodes were sent them.
#[derive(Debug, Default)]
pub struct RouteTables {
    /// Shares of workers and of managers. Absent without routes.
    shares: [Option<Share>; 2],
    /// Share of each node with a session; absent if the node serves no route.
    sent: BTreeMap<NodeId, Option<Share>>,
}

impl RouteTables {
    /// Returns the routes for a session that opens.
    pub fn open(&mut self, state: &State, node: NodeId) -> RouteChanges {
        self.refresh(state);
        self.sent.insert(node, None);
        self.changes(state, node).unwrap_or_default()
    }

    pub fn close(&mut self, node: NodeId) {
        self.sent.remove(&node);
    }

    /// Returns true if an event may change the routes of a node.
    pub fn concerns(event: &Event, state: &State) -> bool {
        // The end of any service's update may prove such a release.
        let has_open_release = |service: &Service| {
            let mut last = service
                .spec
                .stack
                .iter()
                .flat_map(|it| state.applied_releases(it).take(1));
            last.any(|it| it.result != ReleaseResult::Succeeded)
        };
        let has_routes = |service: &Arc<Service>| {
            !service.spec.routes.is_empty()
                || state.leaving(service).is_some()
                || (has_open_release(service) && state.routes().next().is_some())
                || state.checkers().any(|it| it.id == service.id)
        };
        let is_used = || state.routes().next().is_some();
        match event {
            // A checker that is removed is no checker any more.
            Event::Service(_, old, new) => {
                old.iter().chain(new).any(has_routes) || (new.is_none() && is_used())
            }
            Event::Task(_, old, new) => {
                let service = old.as_ref().or(new.as_ref()).map(|task| task.service);
                ready_traffic(old.as_deref()) != ready_traffic(new.as_deref())
                    && service
                        .and_then(|id| state.services().get(&id))
                        .is_some_and(has_routes)
            }
            Event::Node(_, old, new) => {
                let known =
                    |node: &Node| (node.status.state, serves(state, node), is_manager(node));
                is_used() && old.as_deref().map(known) != new.as_deref().map(known)
            }
            Event::Record(key, ..) if key.kind == RecordKind::Release => is_used(),
            Event::Record(key, ..) => matches!(
                key.kind,
                RecordKind::RouteSettings | RecordKind::Certificate | RecordKind::DnsZone
            ),
            Event::Cluster(..) => is_used(),
            _ => false,
        }
    }

    /// Returns the changes of the nodes that have any.
    pub fn advance(&mut self, state: &State) -> BTreeMap<NodeId, RouteChanges> {
        self.refresh(state);
        let nodes: Vec<NodeId> = self.sent.keys().copied().collect();
        let changed = nodes
            .into_iter()
            .filter_map(|node| Some((node, self.changes(state, node)?)));
        changed.collect()
    }

    fn refresh(&mut self, state: &State) {
        fn shared<T: PartialEq>(new: T, old: Option<&Arc<T>>) -> Arc<T> {
            old.filter(|old| ***old == new)
                .cloned()
                .unwrap_or_else(|| Arc::new(new))
        }
        let share = |for_managers: bool, old: &Option<Share>| {
            let table = table(state, for_managers)?;
            Some(Share {
                table: shared(table, old.as_ref().map(|old| &old.table)),
                keys: shared(keys(state, for_managers), old.as_ref().map(|old| &old.keys)),
            })
        };
        let of_workers = share(false, &self.shares[0]);
        let of_managers = match state.route_settings().dashboard {
            Some(_) => share(true, &self.shares[1]),
            None => of_workers.clone(),
        };
        self.shares = [of_workers, of_managers];
    }

    fn changes(&mut self, state: &State, id: NodeId) -> Option<RouteChanges> {
        let node = state.nodes().get(&id).filter(|node| serves(state, node));
        let now = node.and_then(|node| self.shares[usize::from(is_manager(node))].clone());
        let before = std::mem::replace(self.sent.get_mut(&id)?, now.clone());
        let Some(now) = now else {
            return before.map(|_| RouteChanges {
                table: Some(RouteTable::default()),
                keys: Some(RouteKeys::default()),
            });
        };
        let has_table = before
            .as_ref()
            .is_some_and(|before| Arc::ptr_eq(&before.table, &now.table));
        let has_keys = before
            .as_ref()
            .is_some_and(|before| Arc::ptr_eq(&before.keys, &now.keys));
        (!has_table || !has_keys).then(|| RouteChanges {
            table: (!has_table).then(|| RouteTable {
                endpoint: convert::id_bytes(proxy_endpoint(id).0),
                ..RouteTable::clone(&now.table)
            }),
            keys: (!has_keys).then(|| RouteKeys::clone(&now.keys)),
        })
    }
}

/// Returns the routes of all services with their ready tasks, or `None` if there are none. The dashboard's is for managers
/// only: a worker could read its passwords.
fn table(state: &State, for_managers: bool) -> Option<RouteTable> {
    let settings = state.route_settings();
    let mut routes = Vec::new();
    let all = in_force(state);
    let sites = as_sites(state, &all);
    let sites: Sites<'_> = sites.iter().collect();
    for (service, route) in all {
        let servers = servers(state, service, route);
        let mut served = ServedRoute {
            service: service.spec.name.clone(),
            backends: servers
                .iter()
                .filter_map(|(task, route)| backend(state, route, task))
                .collect(),
            ..ServedRoute::default()
        };
        let mut route = guarded(state, service, route, &sites);
        if let Some((_, version)) = servers.first() {
            (route.strip_path, route.task_https) = dialect(version, &route);
        }
        let sent = served.route.insert((&route).into());
        if service.is_stopped() || (route.error_page.is_some() && service.is_off()) {
            sent.wait_ms = Some(0);
        }
        if let Some(auth) = &route.forward_auth {
            served.allow = std::mem::replace(&mut sent.allow, vec![NOBODY.into()]);
            served.checkers = checkers(state, service, auth);
        }
        routes.push(served);
    }
    let dashboard = settings.dashboard.as_ref().filter(|_| for_managers);
    if routes.is_empty() && dashboard.is_none() {
        return None;
    }
    let challenges = state.records::<Certificate>().flat_map(|stored| {
        let challenges = stored.content.challenges().into_iter();
        challenges.map(move |(token, key_authorization)| RouteChallenge {
            host: stored.name.to_owned(),
            token,
            key_authorization,
        })
    });
    Some(RouteTable {
        routes,
        challenges: challenges.collect(),
        trusted_proxies: settings.trusted_proxies.clone(),
        proxy_protocol: settings.proxy_protocol.clone(),
        dashboard: dashboard.map(served_dashboard),
        ..RouteTable::default()
    })
}

/// Returns the dashboard's route with time for the requests of deploy tokens, which wait for builds and commands.
fn served_dashboard(route: &api::model::Route) -> api::proto::Route {
    const RESPONSE_MS: u32 = 3_600_000;
    let mut route = route.clone();
    route.response_ms = Some(RESPONSE_MS);
    (&route).into()
}

/// Returns the routes of all services, and those that stay until a release has worked.
fn in_force(state: &State) -> Vec<(&Service, &Route)> {
    let all = state.routes_in_force();
    let all = all.filter_map(|(route, service)| Some((service?, route)));
    Vec::from_iter(
        all.map(|(service, route)| redirected(state, service, route).unwrap_or((service, route))),
    )
}

/// Returns the route that a redirect replaces, with its service, until the release has worked. The target may never answer.
fn redirected<'a>(
    state: &'a State,
    service: &Service,
    route: &Route,
) -> Option<(&'a Service, &'a Route)> {
    let mut worked = state.worked_routes(service);
    let (spec, old) = worked.find(|it| route.redirect.is_some() && is_same(it.1, route))?;
    let former = state.service_by_name(&spec.name)?;
    let is_reached = former.spec.served_routes().next().is_some() && old.https == route.https;
    is_reached.then_some((former, old))
}

/// Returns `strip_path` and `task_https` for the requests of a route to a task whose version of it is `version`.
fn dialect(version: &Route, route: &Route) -> (bool, bool) {
    let strips = match version.covers(route) {
        true => version.strip_path && version.path == route.path,
        false => route.strip_path,
    };
    (strips, version.task_https)
}

/// Returns the service from which a release has moved a route, with its configuration and route before, until that release works.
pub fn moved_from<'a>(
    state: &'a State,
    service: &Service,
    route: &Route,
) -> Option<(&'a Service, &'a ServiceSpec, &'a Route)> {
    let own = state.unproven(service)?.service(&service.spec.name)?;
    let old = covering(state.worked_routes(service).map(|it| it.1), route)?;
    let (spec, old) = state.worked_routes(service).find(|it| it.1 == old)?;
    let former = state.service_by_name(&spec.name)?;
    (own.routes.contains(route) && former.id != service.id).then_some((former, spec, old))
}

fn is_same(old: &Route, route: &Route) -> bool {
    old.redirect.is_none() && old.is_at(route)
}

/// Returns the one of `routes` that would get the requests for `route`, unless it is a redirect.
fn covering<'a>(routes: impl Iterator<Item = &'a Route>, route: &Route) -> Option<&'a Route> {
    let all = routes.filter(|it| it.covers(route));
    let best = all.max_by_key(|it| (it.host == route.host, it.path.len(), it.redirect.is_none()));
    best.filter(|it| it.redirect.is_none())
}

/// Returns a route, or the one that replaces it if it is only kept and the service has left its port.
fn successor<'a>(state: &'a State, service: &'a Service, route: &'a Route) -> &'a Route {
    let served = || service.spec.served_routes();
    let is_added = |new: &&Route| !state.worked_routes(service).any(|it| is_same(it.1, new));
    match served().any(|it| it.port == route.port) {
        true => route,
        false => served().find(is_added).unwrap_or(route),
    }
}

/// Returns the tasks that take the requests of a route, each with the route as its version has it.
pub fn servers<'a>(
    state: &'a State,
    service: &'a Service,
    route: &'a Route,
) -> Vec<(&'a Task, &'a Route)> {
    let mut all = candidates(state, service, route);
    // A proxy treats all tasks of a route alike, so the first that has the route's own settings decides.
    let of_tasks = || all.iter().map(|it| dialect(it.1, route));
    let chosen = of_tasks()
        .find(|it| *it == dialect(route, route))
        .or(of_tasks().next());
    all.retain(|it| Some(dialect(it.1, route)) == chosen);
    all
}

/// Returns true while a release has no version that may answer the requests of a route, although its service has ready tasks.
fn holds_requests(state: &State, service: &Service, route: &Route) -> bool {
    let stack = service.spec.stack.as_deref();
    stack.is_some_and(|stack| crate::old_side::is_failing(state, stack, &route.url()))
        || scheduler::traffic::awaits_back_end(state, service)
        || scheduler::releases::gate::keeps_visitors_out(state, service)
}

fn candidates<'a>(
    state: &'a State,
    service: &'a Service,
    route: &'a Route,
) -> Vec<(&'a Task, &'a Route)> {
    if route.redirect.is_some() || holds_requests(state, service, route) {
        return Vec::new();
    }
    let ready = |of: &Service| {
        let tasks = state.tasks_of_service(of.id).map(AsRef::as_ref);
        tasks.filter(|task: &&Task| receives_requests(state, task))
    };
    let runs = |task: &Task, spec: &ServiceSpec| {
        (state.template(task)).is_some_and(|it| it.follows(&spec.template))
    };
    // An update may change the image, its port and its URLs together. A task gets only the requests that its version got.
    let worked = || state.worked_routes(service);
    let version = |task: &Task| {
        let mut released = worked().filter(|it| it.0.name == service.spec.name && runs(task, it.0));
        if state.is_current(service, task) {
            // A task that the release leaves alone keeps its port, because its node may have missed the trial.
            let known = released.find(|it| is_same(it.1, route)).map(|it| it.1);
            return known.or(Some(successor(state, service, route)));
        }
        // The release comes first: it also has the later changes by hand.
        let proven = state.fallback(service).map(|it| &it.spec);
        let earlier = service.previous.as_deref().into_iter().chain(proven);
        match released
            .map(|it| it.0)
            .chain(earlier)
            .find(|it| runs(task, it))
        {
            Some(earlier) => covering(earlier.routes.iter(), route),
            None => Some(route),
        }
    };
    let own = Vec::from_iter(ready(service).filter_map(|task| Some((task, version(task)?))));
    // A route that a release moves stays with its former service until a task of the new version is ready.
    let Some((former, spec, old)) = moved_from(state, service, route) else {
        let leaving = state.stand_ins(service).find(|it| is_same(it.1, route));
        let leaving = leaving.filter(|_| own.is_empty()).into_iter();
        let tasks = leaving.flat_map(|(it, old)| ready(it).map(move |task| (task, old)));
        return Vec::from_iter(tasks).into_iter().chain(own).collect();
    };
    let mut former = Vec::from_iter(ready(former).map(|task| (task, old)));
    if former.iter().any(|it| runs(it.0, spec)) {
        former.retain(|it| runs(it.0, spec));
    }
    let released = state
        .unproven(service)
        .and_then(|it| it.service(&service.spec.name));
    let is_undone = service.update.iter().any(|it| it.state.is_rollback())
        && released.is_some_and(|it| !service.spec.template.follows(&it.template));
    let is_new = |task: &Task| !is_undone && runs(task, &service.spec);
    let new = Vec::from_iter(own.into_iter().filter(|it| is_new(it.0)));
    if new.is_empty() { former } else { new }
}

/// Returns the routes whose rules a path may inherit. That path may belong to another stack, so `forward_auth` gets the full name of
/// its service. Without such a service the name is empty, and all requests fail.
fn as_sites(state: &State, routes: &[(&Service, &Route)]) -> Vec<Route> {
    let mut sites = Vec::new();
    if routes.iter().all(|(_, route)| route.path.is_empty()) {
        return sites;
    }
    for (service, route) in routes {
        let mut site = guarded(state, service, route, &Sites::default());
        if let Some(auth) = &mut site.forward_auth {
            let checker = state.checker(&service.spec, auth);
            auth.service = checker.map_or_default(|checker| checker.spec.name.clone());
        }
        sites.push(site);
    }
    sites
}

/// Returns a route with the rules of its site. It also keeps the guards that a change removes or widens, until its release has worked
/// and it leads to no old task.
fn guarded(state: &State, service: &Service, route: &Route, sites: &Sites<'_>) -> Route {
    let worked = covering(state.worked_routes(service).map(|it| it.1), route).into_iter();
    let served = servers(state, service, route).into_iter().map(|it| it.1);
    let earlier = Vec::from_iter(worked.chain(served.filter(|it| *it != route)));
    let mut route = route.clone();
    if earlier.iter().any(|old| old.inherits()) {
        route.public = Some(false);
    }
    let mut route = sites.in_force(&route).into_owned();
    for old in earlier {
        route.allow = narrowed(&route.allow, &old.allow);
        route.basic_auth = route.basic_auth.or_else(|| old.basic_auth.clone());
        route.forward_auth = route.forward_auth.or_else(|| old.forward_auth.clone());
    }
    route
}

fn checkers(state: &State, owner: &Service, auth: &ForwardAuth) -> Vec<RouteBackend> {
    let Some(service) = state.checker(&owner.spec, auth) else {
        return Vec::new();
    };
    let route = Route {
        port: auth.port,
        ..Route::default()
    };
    let ready = state
        .tasks_of_service(service.id)
        .filter(|task| receives_traffic(state, task));
    ready
        .filter_map(|task| backend(state, &route, task))
        .collect()
}

fn backend(state: &State, route: &Route, task: &Task) -> Option<RouteBackend> {
    let health = None;
    trial(state, route, task).map(|it| RouteBackend { health, ..it })
}

/// Returns the address at which a node tries whether a task with the service's configuration serves a route.
pub fn trial(state: &State, route: &Route, task: &Task) -> Option<RouteBackend> {
    let network = state.route_network(state.template(task)?)?.id;
    let held = task.addresses.iter().find(|held| held.network == network)?;
    Some(RouteBackend {
        task: convert::id_bytes(task.id.0),
        addr: held.addr.into(),
        port: route.port.into(),
        health: route.health_request(),
    })
}

fn keys(state: &State, for_managers: bool) -> RouteKeys {
    let all = state.https_hosts();
    let certificate = |host: &str| certificate(state, host, *all.get(host)?);
    let guarded = in_force(state)
        .into_iter()
        // Each site is among these routes, so its passwords are too.
        .map(|(service, route)| guarded(state, service, route, &Sites::default()));
    let guarded = Vec::from_iter(guarded);
    let dashboard = state.route_settings().dashboard.iter();
    let shown = guarded.iter().chain(dashboard.filter(|_| for_managers));
    let shown = shown.filter(|route| route.https);
    let hosts = BTreeSet::from_iter(shown.map(|route| route.host.as_str()));
    let certificates = hosts.into_iter().filter_map(|host| {
        let wildcard = state
            .shared_wildcard(host)
            .filter(|_| all.get(host) == Some(&None));
        let found = wildcard
            .and_then(certificate)
            .or_else(|| certificate(host))
            // After the zone's removal, the wildcard serves until the host has its own.
            .or_else(|| {
                self::certificate(
                    state,
                    &state.record::<Certificate>(host)?.content.wildcard,
                    None,
                )
            })?;
        Some((found.host.clone(), found))
    });
    let files = (state.routes().map(|it| it.0).chain(&guarded))
        .flat_map(|route| route.basic_auth.iter().chain(&route.error_page));
    let passwords = files.filter_map(|secret| Some((secret.payload?, state.route_secret(secret)?)));
    let passwords = BTreeMap::from_iter(passwords).into_iter();
    RouteKeys {
        certificates: BTreeMap::from_iter(certificates).into_values().collect(),
        passwords: passwords
            .map(|(id, file)| (id.to_string(), Confidential { text: text(file) }))
            .collect(),
    }
}

fn certificate(state: &State, host: &str, own: Option<&Route>) -> Option<HostCertificate> {
    let (chain_pem, key) = match own {
        Some(route) => {
            let chain = text(state.route_secret(route.certificate.as_ref()?)?);
            let key = route.key.as_ref().and_then(|key| state.route_secret(key));
            (certificates_in(&chain), key.map_or(chain, text))
        }
        None => {
            let stored = state.record::<Certificate>(host)?.content;
            (stored.chain_pem.clone(), stored.key_pem.text.clone())
        }
    };
    (!chain_pem.is_empty()).then(|| HostCertificate {
        host: host.to_owned(),
        chain_pem,
        key_pem: Some(Confidential { text: key }),
    })
}

/// Returns the certificates of a PEM file, without a key that it may contain too.
fn certificates_in(pem: &str) -> String {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let bodies = pem
        .split(BEGIN)
        .skip(1)
        .filter_map(|rest| rest.split_once(END));
    bodies
        .map(|(body, _)| [BEGIN, body, END, "\n"].concat())
        .collect()
}

/// Returns the text of a secret, without a byte order mark.
fn text(data: &PayloadData) -> String {
    let text = String::from_utf8_lossy(data.as_bytes());
    text.trim_start_matches('\u{feff}').to_owned()
}

#[cfg(test)]
mod tests;
