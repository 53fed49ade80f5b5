//! Routes and their secrets, as the nodes that serve them receive them. Pure.

use super::view::receives_traffic;
use api::convert;
use api::model::{
    Certificate, ForwardAuth, Node, NodeId, PayloadData, RecordKind, Route, Service, Task,
    proxy_endpoint,
};
use api::proto::{
    Assignments, Confidential, HostCertificate, RouteBackend, RouteChallenge, RouteKeys,
    RouteTable, ServedRoute,
};
use api::state::{Event, State};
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
        let has_routes = |service: &Arc<Service>| {
            !service.spec.routes.is_empty()
                || state.leaving(service).is_some()
                || state.checkers().any(|it| it.id == service.id)
        };
        let is_used = || state.routes().next().is_some();
        match event {
            // A checker that is removed is no checker any more.
            Event::Service(_, old, new) => {
                old.iter().chain(new).any(has_routes) || (new.is_none() && is_used())
            }
            Event::Task(_, old, new) => {
                let is_ready =
                    |task: &Option<Arc<Task>>| task.as_ref().is_some_and(|task| task.is_ready());
                let service = old.as_ref().or(new.as_ref()).map(|task| task.service);
                is_ready(old) != is_ready(new)
                    && service
                        .and_then(|id| state.services().get(&id))
                        .is_some_and(has_routes)
            }
            Event::Node(_, old, new) => {
                let known =
                    |node: &Node| (node.status.state, serves(state, node), is_manager(node));
                is_used() && old.as_deref().map(known) != new.as_deref().map(known)
            }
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
    for service in state.routed_services() {
        let tasks = state.tasks_of_service(service.id);
        let ready: Vec<_> = tasks.filter(|task| receives_traffic(state, task)).collect();
        routes.extend(service.spec.routes.iter().map(|route| {
            let ready = ready.iter().filter(|_| route.redirect.is_none());
            let mut served = ServedRoute {
                service: service.spec.name.clone(),
                backends: ready
                    .filter_map(|task| backend(state, service, route, task))
                    .collect(),
                ..ServedRoute::default()
            };
            if served.backends.is_empty() && route.redirect.is_none() {
                served.backends = stand_ins(state, service, route);
            }
            let sent = served.route.insert(route.into());
            if route.error_page.is_some() && service.spec.mode.replicas() == Some(0) {
                sent.wait_ms = Some(0);
            }
            if let Some(auth) = &route.forward_auth {
                served.allow = std::mem::replace(&mut sent.allow, vec![NOBODY.into()]);
                served.checkers = checkers(state, service, auth);
            }
            served
        }));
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
        dashboard: dashboard.map(Into::into),
        ..RouteTable::default()
    })
}

/// Returns the tasks of the service that had a route until the newest release, while that has not worked.
fn stand_ins(state: &State, service: &Service, route: &Route) -> Vec<RouteBackend> {
    let is_same = |old: &Route| {
        old.redirect.is_none() && (&old.host, &old.path) == (&route.host, &route.path)
    };
    let former = state
        .stand_ins(service)
        .find(|(_, old)| is_same(old))
        .into_iter();
    let tasks = former.flat_map(|(former, old)| {
        let ready = state
            .tasks_of_service(former.id)
            .filter(|task| receives_traffic(state, task));
        ready.filter_map(move |task| backend(state, former, old, task))
    });
    tasks.collect()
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
        .filter_map(|task| backend(state, service, &route, task))
        .collect()
}

fn backend(state: &State, service: &Service, route: &Route, task: &Task) -> Option<RouteBackend> {
    let template = state.template(task)?;
    let network = state.route_network(template)?.id;
    let held = task.addresses.iter().find(|held| held.network == network)?;
    // An update may change the image and its port together.
    let earlier = service.previous.as_deref().filter(|previous| {
        !state.is_current(service, task) && previous.template.has_same_settings(template)
    });
    let is_same = |other: &&Route| {
        other.redirect.is_none() && (&other.host, &other.path) == (&route.host, &route.path)
    };
    let earlier = earlier.and_then(|previous| previous.routes.iter().find(is_same));
    Some(RouteBackend {
        task: convert::id_bytes(task.id.0),
        addr: held.addr.into(),
        port: earlier.unwrap_or(route).port.into(),
        health: None,
    })
}

/// Returns the address at which a node tries whether a task with the service's configuration serves a route.
pub(crate) fn trial(state: &State, route: &Route, task: &Task) -> Option<RouteBackend> {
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
    let shown = state
        .routes()
        .filter(|(route, service)| route.https && (for_managers || service.is_some()));
    let hosts = BTreeSet::from_iter(shown.map(|(route, _)| route.host.as_str()));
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
    let files = state
        .routes()
        .flat_map(|(route, _)| route.basic_auth.iter().chain(&route.error_page));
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
