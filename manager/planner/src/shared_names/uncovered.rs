//! Names that lead to another stack's service, or to none, once a service is removed or renamed. Pure.

use super::aliases::answers_to;
use crate::lookup;
use api::model::{Message, RecordContent, Release, ServiceId, ServiceSpec};
use api::state::{Op, State};
use api::warning;
use std::collections::{BTreeMap, BTreeSet};

/// Configurations by the names of their services.
type Specs<'a> = BTreeMap<&'a str, &'a ServiceSpec>;

/// Returns the warnings about a transaction. `changed` are the configurations that it stores.
pub(super) fn warnings(before: &State, ops: &[Op], changed: &[&ServiceSpec]) -> Vec<Message> {
    let removed = removed_services(before, ops);
    if removed.is_empty() {
        return Vec::new();
    }
    let mut remaining: Specs<'_> = lookup::services(before)
        .filter(|service| before.stays(service))
        .map(|service| &service.spec)
        .chain(changed.iter().copied())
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

    let mut warnings = Vec::new();
    for spec in remaining.values() {
        warnings.extend(of_logins(before, spec, &remaining));
    }
    warnings.extend(gone.iter().filter_map(|spec| of_aliases(spec, &remaining)));
    warnings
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

/// Warns about each route of `owner` whose `forward_auth` service goes.
fn of_logins(before: &State, owner: &ServiceSpec, remaining: &Specs<'_>) -> Vec<Message> {
    let mut warnings = Vec::new();
    for route in &owner.routes {
        let Some(auth) = &route.forward_auth else {
            continue;
        };
        let Some(old) = before
            .checker(owner, auth)
            .map(|service| &service.spec.name)
        else {
            continue;
        };
        if remaining.contains_key(old.as_str()) {
            continue;
        }
        let url = route.url();
        warnings.push(match remaining.get(auth.service.as_str()) {
            Some(other) => warning!(
                "without {old}, the service {} from outside its stack decides who may use {url}", other.name;
                "if that is wrong, change forward_auth of {}", owner.name
            ),
            None => warning!(
                "without {old}, all requests for {url} fail";
                "bring that service back, or change forward_auth of {}", owner.name
            ),
        });
    }
    warnings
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
