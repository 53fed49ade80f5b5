//! Names that lead to another stack's service, or to none, once a service is removed or renamed. Pure.

use super::aliases::answers_to;
use crate::lookup;
use api::model::{Message, RecordContent, Release, ServiceId, ServiceSpec};
use api::state::{Op, State};
use api::warning;
use std::collections::{BTreeMap, BTreeSet};

/// Configurations by the names of their services.
type Specs<'a> = BTreeMap<&'a str, &'a ServiceSpec>;

/// The services of the cluster around a transaction that removes some.
struct Removal<'a> {
    gone: Vec<&'a ServiceSpec>,
    remaining: Specs<'a>,
}

/// A route whose `forward_auth` service goes.
pub(crate) struct ReplacedLogin<'a> {
    pub url: String,
    /// Service of the route.
    pub owner: &'a ServiceSpec,
    /// Name of the service that goes.
    pub former: &'a str,
    /// The service from outside the stack that has the name in `forward_auth`.
    pub successor: Option<&'a ServiceSpec>,
}

/// Returns the warnings about a transaction.
pub(super) fn warnings(before: &State, ops: &[Op]) -> Vec<Message> {
    let mut warnings = Vec::new();
    for login in replaced_logins(before, ops) {
        if login.successor.is_none() {
            warnings.push(warning!(
                "without {}, all requests for {} fail", login.former, login.url;
                "bring that service back, or change forward_auth of {}", login.owner.name
            ));
        }
    }
    if let Some(Removal { gone, remaining }) = removal(before, ops) {
        warnings.extend(gone.iter().filter_map(|spec| of_aliases(spec, &remaining)));
    }
    warnings
}

/// Returns the routes whose `forward_auth` service a transaction removes.
pub(crate) fn replaced_logins<'a>(before: &'a State, ops: &'a [Op]) -> Vec<ReplacedLogin<'a>> {
    let Some(Removal { remaining, .. }) = removal(before, ops) else {
        return Vec::new();
    };
    let mut logins = Vec::new();
    for &owner in remaining.values() {
        for route in &owner.routes {
            if let Some(auth) = &route.forward_auth
                && let Some(former) = before.checker(owner, auth)
                && !remaining.contains_key(former.spec.name.as_str())
            {
                logins.push(ReplacedLogin {
                    url: route.url(),
                    owner,
                    former: &former.spec.name,
                    successor: remaining.get(auth.service.as_str()).copied(),
                });
            }
        }
    }
    logins
}

fn removal<'a>(before: &'a State, ops: &'a [Op]) -> Option<Removal<'a>> {
    let removed = removed_services(before, ops);
    if removed.is_empty() {
        return None;
    }
    let changed = ops.iter().filter_map(|op| match op {
        Op::CreateService(service) => Some(&service.spec),
        Op::UpdateService { spec, .. } => Some(&**spec),
        _ => None,
    });
    let mut remaining: Specs<'_> = lookup::services(before)
        .filter(|service| before.stays(service))
        .map(|service| &service.spec)
        .chain(changed)
        .map(|spec| (spec.name.as_str(), spec))
        .collect();
    let gone: Vec<&ServiceSpec> = removed
        .iter()
        .filter_map(|id| before.services().get(id))
        .map(|service| &service.spec)
        .collect();
    for spec in &gone {
        remaining.remove(spec.name.as_str());
    }
    Some(Removal { gone, remaining })
}

/// Returns the services that go at once, with their stack, or once their release has worked.
fn removed_services(before: &State, ops: &[Op]) -> BTreeSet<ServiceId> {
    let mut removed = BTreeSet::new();
    for op in ops {
        if let Op::RemoveService(id) = op {
            removed.insert(*id);
        } else if let Op::RemoveStack(name) = op {
            removed.extend(before.services_of_stack(name).map(|service| service.id));
        } else if let Op::PutRecord(record) = op
            && let Some(release) = Release::of(&record.body)
        {
            removed.extend(release.leaving.iter().map(|leaving| leaving.service));
        }
    }
    removed.retain(|id| {
        before
            .services()
            .get(id)
            .is_some_and(|service| before.stays(service))
    });
    removed
}

/// Warns if the rest of a removed service's stack now finds another stack's service under its name.
fn of_aliases(gone: &ServiceSpec, remaining: &Specs<'_>) -> Option<Message> {
    let stack = gone.stack.as_ref()?;
    let names: BTreeSet<&String> = gone
        .template
        .networks
        .iter()
        .flat_map(|on| &on.aliases)
        .collect();
    for client in remaining.values().filter(|spec| spec.stack == gone.stack) {
        for name in &names {
            let found: Vec<_> = remaining
                .values()
                .filter(|spec| is_found(client, spec, name))
                .collect();
            if let Some(other) = found.first()
                && found.iter().all(|spec| spec.stack != gone.stack)
                && is_found(client, gone, name)
            {
                return Some(warning!(
                    "without {}, the name {name} leads the services of stack {stack} to {}", gone.name, other.name;
                    "if one of them still uses that name, change it there"
                ));
            }
        }
    }
    None
}

/// Returns true if a service has a name on one of a client's networks.
fn is_found(client: &ServiceSpec, service: &ServiceSpec, name: &str) -> bool {
    client
        .template
        .networks
        .iter()
        .any(|on| answers_to(service, on.network, name))
}
