//! DNS names that services of several stacks have on one network. Pure.

use api::model::{Message, NetworkId, ServiceSpec};
use api::state::State;
use api::warning;

pub(super) fn answers_to(spec: &ServiceSpec, network: NetworkId, name: &str) -> bool {
    let attached = spec
        .template
        .networks
        .iter()
        .filter(|on| on.network == network);
    let mut names = attached.flat_map(|on| on.aliases.iter().chain([&spec.name]));
    names.any(|own| own.eq_ignore_ascii_case(name))
}

/// Warns of a new alias that a service of another stack has. An administrator may mean that; a commit needs a permission.
pub(super) fn warning(before: &State, spec: &ServiceSpec) -> Option<Message> {
    let stack = spec
        .stack
        .as_ref()
        .filter(|_| spec.template.one_off.is_none())?;
    let old = before.service_by_name(&spec.name);
    spec.template.networks.iter().find_map(|on| {
        on.aliases.iter().find_map(|name| {
            if spec.name == format!("{stack}_{name}") || old.is_some_and(|old| answers_to(&old.spec, on.network, name)) {
                return None;
            }
            let other = crate::lookup::services(before).find(|other| other.spec.stack != spec.stack && answers_to(&other.spec, on.network, name))?;
            Some(warning!(
                "services {} and {} both answer to {name} on a shared network", spec.name, other.spec.name;
                "use another alias"
            ))
        })
    })
}
