//! Applies a source's present permissions to the configurations that earlier commits have left. Pure.

use super::Check;
use api::message;
use api::model::{Command, Message, Route, ServiceSpec, StackService, StackSource, StackSpec};
use api::state::State;
use std::collections::BTreeSet;

/// Returns true unless the services of a release are known to come from a deploy by hand.
fn is_of_commit(state: &State, stack: &str, mut number: u32) -> bool {
    for release in state.releases(stack).map(|stored| stored.content) {
        match release.restores {
            _ if release.number != number => {}
            _ if !release.commit.is_empty() => return true,
            Some(restored) => number = restored,
            // It records what other commands have made of the release before.
            None if release.user.is_empty() => number -= 1,
            None => return false,
        }
    }
    number > 0
}

/// Returns the refusal of `specs`, which come from the release with this number. Services that don't change are left out.
pub fn of_release(
    state: &State,
    stack: &str,
    number: u32,
    specs: &[ServiceSpec],
    with_options: &BTreeSet<String>,
) -> Option<Message> {
    let source = state
        .record::<StackSource>(stack)
        .filter(|_| is_of_commit(state, stack, number))?
        .content;
    let changed = specs
        .iter()
        .filter(|spec| !is_deployed(state, spec))
        .cloned()
        .collect();
    let (texts, command) = exceeded(state, stack, source, changed, with_options)?;
    Some(message!(
        "release {number} of stack {stack} comes from a commit, which may use only what is allowed now: {texts}";
        "push a commit that needs less,";
        "or as an administrator who trusts it first run {command}" => command
    ))
}

/// Returns true if a service has these settings now.
pub fn is_deployed(state: &State, spec: &ServiceSpec) -> bool {
    state.service_by_name(&spec.name).is_some_and(|now| {
        now.spec.template.has_same_settings(&spec.template)
            && now.spec.routes == spec.routes
            && now.spec.published().eq(spec.published())
    })
}

/// Returns what some stored configurations use beyond the limits of a source, and the command that allows it.
pub fn exceeded(
    state: &State,
    stack: &str,
    source: &StackSource,
    checked: Vec<ServiceSpec>,
    with_options: &BTreeSet<String>,
) -> Option<(String, Command)> {
    let siblings = state
        .services_of_stack(stack)
        .map(|service| &service.spec)
        .chain(&checked);
    let stack = &StackSpec {
        name: stack.to_owned(),
        services: siblings
            .map(|spec| (spec.name.clone(), StackService::default()))
            .collect(),
        ..StackSpec::default()
    };
    let mut check = Check {
        state,
        stack,
        source,
        with_options,
        problems: BTreeSet::new(),
    };
    for mut spec in checked {
        // A folder of the project stays the stack's own, also one from before the stack was linked.
        spec.template.container.mounts.retain(|mount| {
            mount.options.propagation.is_some()
                || !mount
                    .options
                    .project
                    .iter()
                    .any(|path| path.kind.is_data() && path.root.is_none())
        });
        check.service(&spec);
        for on in &spec.template.networks {
            if let Some(network) = state
                .networks()
                .get(&on.network)
                .map(|network| &network.spec)
            {
                check.require(
                    check.is_own(network.stack.as_deref()),
                    "network",
                    &network.name,
                );
                check.dns_names(&spec, &network.name, &on.aliases);
            }
        }
        for used in &spec.template.payloads {
            check.payload(&used.file.source, true);
        }
        for secret in spec.routes.iter().flat_map(Route::secrets) {
            check.payload(&secret.key(), true);
        }
    }
    check.result()
}
