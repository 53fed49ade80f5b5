//! Volumes whose names coincide: `staging_data` of the stack `shop` is `data` of the stack `shop_staging`. Pure.

use crate::lookup;
use api::model::{Message, Mount, MountSource, Service, ServiceSpec, StackSource, split_slot};
use api::state::State;
use api::{message, warning};

/// Label that `docker stack deploy` gives the volumes that are not external.
const STACK_LABEL: &str = "com.docker.stack.namespace";

/// Returns the named volumes of a service, each with its mount.
pub fn mounted(spec: &ServiceSpec) -> impl Iterator<Item = (&str, &Mount)> {
    let mounts = spec.template.container.mounts.iter();
    mounts.filter_map(|mount| match &mount.source {
        MountSource::Volume(name) => Some((name.as_str(), mount)),
        _ => None,
    })
}

/// Returns whether two names may mean the same volume. A template may become any text.
pub fn may_be_same(a: &str, b: &str) -> bool {
    match (a.split_once("{{"), b.split_once("{{")) {
        (None, None) => a == b,
        (Some((a, _)), None) => b.starts_with(a),
        (None, Some((b, _))) => a.starts_with(b),
        (Some((a, _)), Some((b, _))) => a.starts_with(b) || b.starts_with(a),
    }
}

/// Returns true if a name has the form `STACK_KEY`.
pub fn has_prefix(name: &str, stack: &str) -> bool {
    name.strip_prefix(stack)
        .is_some_and(|rest| rest.starts_with('_'))
}

/// Returns the volumes that a service mounts as its stack's own. An administrator has chosen each other one by its full name.
fn claimed<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a str> {
    let stack = service.spec.stack.as_deref().unwrap_or_default();
    let is_claimed = move |(name, mount): &(&str, &Mount)| {
        if let Some(source) = state.record::<StackSource>(stack) {
            return !source.content.settings.allows("volume", name);
        }
        let mut declared = state
            .stacks()
            .get(stack)
            .into_iter()
            .flat_map(|stack| &stack.volumes);
        // A rollback doesn't know which volumes were external.
        declared.any(|own| own == name)
            || mount.options.labels.contains_key(STACK_LABEL)
            || service
                .update
                .iter()
                .any(|update| update.state.is_rollback())
            || state
                .applied_releases(stack)
                .next()
                .is_some_and(|last| last.restores.is_some())
    };
    let prefixed = mounted(&service.spec).filter(move |(name, _)| has_prefix(name, stack));
    prefixed.filter(is_claimed).map(|(name, _)| name)
}

/// Returns the claimed volumes that the service's stack didn't mount before, and whose names can be read in two ways.
pub(super) fn newly_claimed<'a>(
    before: &'a State,
    after: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = &'a str> {
    claimed(after, service).filter(|name| {
        let stack = service
            .spec
            .stack
            .iter()
            .filter(|stack| before.stacks().contains_key(stack.as_str()));
        let mut old = stack
            .flat_map(|stack| before.services_of_stack(stack))
            .flat_map(|old| mounted(&old.spec));
        name.matches('_').count() > 1 && !old.any(|(old, _)| old == *name)
    })
}

/// Returns the refusal of a volume that another stack claims too.
pub(super) fn problem(state: &State, spec: &ServiceSpec, volume: &str) -> Option<Message> {
    let own = spec.stack.as_deref()?;
    lookup::services(state).find_map(|other| {
        let stack = other.spec.stack.as_deref().filter(|stack| *stack != own && has_prefix(volume, stack))?;
        claimed(state, other).find(|name| has_prefix(name, own) && may_be_same(name, volume))?;
        Some(message!(
            "service {}: volume {volume} belongs to stack {stack}, whose service {} mounts it", spec.name, other.spec.name;
            "deploy the volume under another name, or with `external: true` and `name: {volume}` to share its data"
        ))
    })
}

/// Returns the services that have left their data in a volume.
pub fn users<'a>(state: &'a State, volume: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let homes = state
        .volumes()
        .get(volume)
        .into_iter()
        .flat_map(|volume| volume.homes());
    homes.map(|(slot, _)| split_slot(slot).0)
}

/// Warns about a volume with the data of a service that the stack never had, such as one of a removed stack.
pub(super) fn warning(state: &State, spec: &ServiceSpec, volume: &str) -> Option<Message> {
    let (stack, user) = (spec.stack.as_deref()?, users(state, volume).next()?);
    let is_own = |user| {
        user == spec.name
            || state
                .releases(stack)
                .any(|release| release.content.service(user).is_some())
    };
    (!users(state, volume).any(is_own)).then(|| {
        warning!(
            "service {} gets the data that service {user} has left in volume {volume}", spec.name;
            "for an empty volume, use another name"
        )
    })
}
