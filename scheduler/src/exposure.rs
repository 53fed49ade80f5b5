//! Compares the clients that published ports and routes admit before and after a change.

use crate::access_rules::Sites;
use api::model::{
    ClientLimits, DataChange, DataChangeKind, NetworkMode, Protocol, Route, ServiceId, ServiceSpec,
    Timestamp,
};
use api::state::State;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use std::collections::BTreeMap;

/// Milliseconds for which an opened port or route is a finding: a week.
pub const SHOWN_MS: u64 = 7 * 24 * 3_600_000;

/// A route, or a range of published ports, that admits more clients after a change.
#[derive(Debug)]
pub struct Opening {
    /// The effect. For a range, `data` names its first port.
    pub change: DataChange,
    /// The URL, or a text such as `80/tcp` or `5000-5010/udp`.
    pub object: String,
    /// True for ports that the service publishes.
    pub is_published: bool,
    /// The new configuration names the clients that it admits, so no limit has just vanished.
    pub is_stated: bool,
}

/// An [`Opening`] before neighbouring ports are joined.
struct Widened<'l, 'a> {
    /// Name of the port or the route whose clients are affected.
    name: &'l str,
    now: &'l Listener<'a>,
    was: &'l Listener<'a>,
    spec: &'a ServiceSpec,
    loss: String,
}

/// A published port or a route.
#[derive(PartialEq)]
struct Listener<'a> {
    /// A text such as `port 80/tcp`, or the URL.
    name: String,
    route: Option<&'a Route>,
    /// Number of a published port.
    published: Option<u16>,
    service: ServiceId,
    /// Port in the container; 0 for a redirect.
    target: (Protocol, u16),
    limits: ClientLimits,
}

/// Returns the ports and routes of a service. A route has the limits that it inherits from `sites`, too.
fn listeners<'a>(
    service: ServiceId,
    spec: &'a ServiceSpec,
    sites: &Sites<'_>,
) -> Vec<Listener<'a>> {
    let ports = spec.published().map(move |(port, allow)| Listener {
        name: format!("port {}/{}", port.published, port.protocol.as_str()),
        route: None,
        published: Some(port.published),
        service,
        target: (port.protocol, port.target),
        limits: ClientLimits {
            allow: allow.unwrap_or_default().to_vec(),
            host_ip: port.addr.map(|addr| addr.to_string()).unwrap_or_default(),
            ..ClientLimits::default()
        },
    });
    let routes = spec.routes.iter().map(|route| Listener {
        name: route.url(),
        route: Some(route),
        published: None,
        service,
        target: (Protocol::Tcp, route.port),
        limits: limits_of(&sites.in_force(route)),
    });
    ports.chain(routes).collect()
}

fn limits_of(route: &Route) -> ClientLimits {
    ClientLimits {
        allow: route.allow.clone(),
        basic_auth: route.basic_auth.is_some(),
        forward_auth: route.forward_auth.is_some(),
        host_ip: String::new(),
    }
}

/// The routes of the cluster before and after a change. Both are empty if no changed service has a route.
#[derive(Default)]
struct SiteChange<'a> {
    old: Sites<'a>,
    new: Sites<'a>,
    /// Unchanged services whose paths inherit other limits afterwards.
    heirs: BTreeMap<ServiceId, Option<&'a ServiceSpec>>,
}

impl<'a> SiteChange<'a> {
    fn of(state: &'a State, next: &BTreeMap<ServiceId, Option<&'a ServiceSpec>>) -> Self {
        let present = next.keys().filter_map(|id| state.services().get(id));
        let wanted = next.values().flatten().flat_map(|spec| &spec.routes);
        let mut changed = present
            .flat_map(|service| &service.spec.routes)
            .chain(wanted.clone());
        if changed.next().is_none() {
            return Self::default();
        }
        let mut staying: Vec<_> = state.routes().collect();
        let old: Sites<'_> = staying.iter().map(|(route, _)| *route).collect();
        staying.retain(|(_, owner)| owner.is_none_or(|owner| !next.contains_key(&owner.id)));
        let new: Sites<'_> = staying
            .iter()
            .map(|(route, _)| *route)
            .chain(wanted)
            .collect();
        let heirs = staying
            .iter()
            .filter(|(route, _)| route.inherits() && old.in_force(route) != new.in_force(route))
            .filter_map(|(_, owner)| owner.map(|owner| (owner.id, Some(&owner.spec))))
            .collect();
        Self { old, new, heirs }
    }
}

impl Listener<'_> {
    /// Returns a clause about the first of some limits that no longer applies in full.
    fn widens(&self, old: &ClientLimits) -> Option<String> {
        let ClientLimits {
            allow,
            basic_auth,
            forward_auth,
            host_ip,
        } = &self.limits;
        let is_local = |addr: &str| addr.starts_with("127.");
        let is_unbound = is_local(&old.host_ip) || (host_ip.is_empty() && !old.host_ip.is_empty());
        let subnets = |texts: &[String]| {
            if texts.is_empty() {
                return vec![Ipv4Net::default().into(), Ipv6Net::default().into()];
            }
            IpNet::aggregate(&texts.iter().filter_map(|text| text.parse().ok()).collect())
        };
        let (former, key) = (
            subnets(&old.allow),
            self.route.map_or("x-allow", |_| "allow"),
        );
        let is_added = |new: &IpNet| !former.iter().any(|old| old.contains(new));
        let lost = match subnets(allow).into_iter().find(is_added) {
            _ if is_local(host_ip) || self.target.1 == 0 => return None,
            Some(IpNet::V4(_)) if allow.is_empty() => key,
            _ if old.basic_auth && !basic_auth => "basic_auth",
            _ if old.forward_auth && !forward_auth => "forward_auth",
            _ if is_unbound && self.route.is_none() => &format!("address {}", old.host_ip),
            added => return Some(format!("now also allows {}", added?)),
        };
        Some(format!("loses its {lost}"))
    }
}

/// Returns the listener that gets the clients of a port or a route.
fn serving<'l, 'a>(
    all: &'l [Listener<'a>],
    name: &str,
    route: Option<&Route>,
) -> Option<&'l Listener<'a>> {
    all.iter().find(|own| own.name == name).or_else(|| {
        let route = route?;
        let routes = all.iter().filter_map(|own| Some((own, own.route?)));
        let covering = routes.filter(|(_, own)| own.covers(route));
        Some(
            covering
                .max_by_key(|(_, own)| (own.host == route.host, own.path.len()))?
                .0,
        )
    })
}

/// Returns the ports and routes that admit more clients once some services have these configurations. `None` removes one.
#[must_use]
pub fn opened(
    state: &State,
    next: &BTreeMap<ServiceId, Option<&ServiceSpec>>,
    at: Timestamp,
) -> Vec<Opening> {
    let (mut old, mut new) = (Vec::new(), Vec::new());
    let sites = SiteChange::of(state, next);
    let mut next = next.clone();
    next.extend(&sites.heirs);
    for (&id, spec) in &next {
        let service = state.services().get(&id);
        let mut present =
            service.map_or_default(|service| listeners(id, &service.spec, &sites.old));
        let wanted = spec.map_or_default(|spec| listeners(id, spec, &sites.new));
        if present == wanted {
            continue;
        }
        // The finding about an opened listener passes to the one that replaces it.
        for stored in state.records::<DataChange>() {
            let change = stored.content;
            if let Some(limits) = change.limits.as_ref().filter(|_| change.service == id)
                && at.since_ms(stored.meta.updated_at) < SHOWN_MS
                && wanted.iter().all(|own| own.name != change.data)
                && let Some(own) = present.iter_mut().find(|own| own.name == change.data)
            {
                own.limits.clone_from(limits);
            }
        }
        // A release that has not worked may have dropped some.
        let worked =
            service.and_then(|service| state.worked_release(service)?.service(&service.spec.name));
        let earlier = worked
            .into_iter()
            .flat_map(|spec| listeners(id, spec, &sites.old));
        old.extend(earlier.filter(|earlier| present.iter().all(|own| own.name != earlier.name)));
        // On the node's own network, each port of the container is open.
        let on_host = present.iter().filter(|_| spec.is_some_and(is_on_host));
        new.extend(on_host.map(|own| Listener {
            name: own.name.clone(),
            limits: ClientLimits::default(),
            ..*own
        }));
        old.extend(present);
        new.extend(wanted);
    }
    if old.iter().all(|own| own.limits == ClientLimits::default()) {
        return Vec::new();
    }
    let further = under_new_hosts(&old, &new);
    old.extend(further.iter().map(|(route, service, limits)| Listener {
        name: route.url(),
        route: Some(route),
        published: None,
        service: *service,
        target: (Protocol::Tcp, route.port),
        limits: limits.clone(),
    }));
    // A shorter path or a wildcard gets the requests of a removed route.
    let removed = old
        .iter()
        .filter(|own| new.iter().all(|other| other.name != own.name));
    let changed = new.iter().filter(|own| !old.contains(own)).chain(removed);
    let effects = changed.filter_map(|Listener { name, route, .. }| {
        let now = serving(&new, name, *route)?;
        let is_new = !state.services().contains_key(&now.service);
        let at_address = serving(&old, name, *route).filter(|was| {
            was.service == now.service
                || old
                    .iter()
                    .any(|own| own.service == was.service && own.name == now.name)
                || (is_new && new.iter().all(|own| own.service != was.service))
        });
        let spec = next[&now.service]?;
        let is_renamed = |id: &ServiceId| {
            let image = &state.services()[id].spec.template.container.image;
            is_new && next[id].is_none() && *image == spec.template.container.image
        };
        // A listener that bypasses another one is named once, and not again for each removed route that it takes over.
        let to_target = old.iter().filter(|was| {
            now.name == *name
                && was.target == now.target
                && (was.service == now.service || is_renamed(&was.service))
        });
        let was = at_address
            .filter(|was| now.widens(&was.limits).is_some())
            .or_else(|| bypassed(now, &to_target.collect::<Vec<_>>()))?;
        let loss = now.widens(&was.limits)?;
        Some(Widened {
            name,
            now,
            was,
            spec,
            loss,
        })
    });
    let effects: Vec<Widened<'_, '_>> = effects.collect();
    let ranges = effects.chunk_by(Widened::is_followed_by);
    ranges.map(opening).collect()
}

/// Returns a stricter one of the `earlier` listeners of a program, unless another one has already admitted the same clients to all
/// that `now` serves. A public path such as a webhook admits them only to that path.
fn bypassed<'l, 'a>(now: &Listener<'_>, earlier: &[&'l Listener<'a>]) -> Option<&'l Listener<'a>> {
    let (stricter, open): (Vec<&Listener<'a>>, Vec<&Listener<'a>>) = earlier
        .iter()
        .copied()
        .partition(|was| now.widens(&was.limits).is_some());
    let has_served_all = |was: &&Listener<'_>| match (was.route, now.route) {
        (None, _) => true,
        (Some(open), Some(new)) => {
            new.path == open.path || new.path.starts_with(&format!("{}/", open.path))
        }
        (Some(open), None) => {
            let mut limited = stricter.iter().filter_map(|other| other.route);
            open.path.is_empty() && limited.all(|route| route.host != open.host)
        }
    };
    if open.iter().any(has_served_all) {
        return None;
    }
    stricter.first().copied()
}

impl Widened<'_, '_> {
    /// Returns true if another effect is the same one for the next port of a range.
    fn is_followed_by(&self, next: &Self) -> bool {
        let Some((port, next_port)) = self.now.published.zip(next.now.published) else {
            return false;
        };
        port.checked_add(1) == Some(next_port)
            && self.now.service == next.now.service
            && self.now.target.0 == next.now.target.0
            && self.now.limits == next.now.limits
            && self.was.limits == next.was.limits
    }

    fn is_stated(&self) -> bool {
        let old = &self.was.limits;
        let new = &self.now.limits;
        if self.now.name != self.name || is_on_host(self.spec) {
            return false;
        }
        let loses_login =
            (old.basic_auth && !new.basic_auth) || (old.forward_auth && !new.forward_auth);
        if let Some(route) = self.now.route {
            return route.public == Some(true) || (!new.allow.is_empty() && !loses_login);
        }
        let has_other_address = !new.host_ip.is_empty() && old.allow.is_empty() && !loses_login;
        !new.allow.is_empty() || has_other_address
    }
}

/// Joins the effects on a range of ports, or describes a single one.
fn opening(range: &[Widened<'_, '_>]) -> Opening {
    let first = &range[0];
    let last = &range[range.len() - 1];
    let protocol = first.now.target.0.as_str();
    let object = match first.now.published.zip(last.now.published) {
        Some((from, to)) if from < to => format!("{from}-{to}/{protocol}"),
        Some((port, _)) => format!("{port}/{protocol}"),
        None => first.name.to_owned(),
    };
    let subject = if range.len() > 1 {
        &format!("the range {object}")
    } else {
        first.name
    };
    let mut text = format!(
        "service {} admits more clients: {subject} {}",
        first.spec.name, first.loss
    );
    if first.was.name != first.name {
        text += &format!(", compared with {}", first.was.name);
    }
    Opening {
        change: DataChange {
            kind: DataChangeKind::Opened,
            data: first.name.to_owned(),
            service: first.now.service,
            service_name: first.spec.name.clone(),
            stack: first.spec.stack.clone(),
            path: String::new(),
            text,
            limits: Some(first.was.limits.clone()),
        },
        object,
        is_published: first.now.published.is_some() && !is_on_host(first.spec),
        is_stated: first.is_stated(),
    }
}

fn is_on_host(spec: &ServiceSpec) -> bool {
    spec.template.network_mode == NetworkMode::Host
}

/// Returns the limited paths of each program under the host names that a change adds to it.
fn under_new_hosts(
    old: &[Listener<'_>],
    new: &[Listener<'_>],
) -> Vec<(Route, ServiceId, ClientLimits)> {
    let earlier = || old.iter().filter_map(|was| Some((was, was.route?)));
    let routes = new.iter().filter_map(|now| Some((now, now.route?)));
    let mut paths = BTreeMap::new();
    for (now, added) in
        routes.filter(|(_, route)| earlier().all(|(_, other)| other.host != route.host))
    {
        for (was, limited) in
            earlier().filter(|(was, _)| (was.service, was.target) == (now.service, now.target))
        {
            let route = Route {
                host: added.host.clone(),
                https: added.https,
                ..limited.clone()
            };
            if added.covers(&route) && !added.is_at(&route) {
                paths.insert(route.url(), (route, now.service, was.limits.clone()));
            }
        }
    }
    paths.into_values().collect()
}

/// Returns true while a port or a route admits more clients than before a change.
pub(crate) fn is_open(state: &State, spec: &ServiceSpec, change: &DataChange) -> bool {
    let sites: Sites<'_> = state.routes().map(|(route, _)| route).collect();
    let all = listeners(change.service, spec, &sites);
    let route = api::syntax::route::url(&change.data).ok();
    let now = serving(&all, &change.data, route.as_ref());
    is_on_host(spec)
        || now
            .and_then(|now| now.widens(change.limits.as_ref()?))
            .is_some()
}
