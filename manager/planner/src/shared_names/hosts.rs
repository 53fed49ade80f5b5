//! Host names that the routes of several stacks share. Pure.

use api::model::{Message, ServiceSpec, StackSource};
use api::state::State;
use api::warning;

/// Warns if a new route's host has a route of a linked stack to which no administrator has given that very host.
pub(super) fn warning(before: &State, spec: &ServiceSpec) -> Option<Message> {
    let mut added = spec
        .routes
        .iter()
        .filter(|route| before.route_holder(&route.url()).is_none());
    added.find_map(|new| {
        let permission = format!("host:{}", new.host);
        before.routes().filter(|(route, _)| route.host == new.host).find_map(|(route, other)| {
            let other = &other.filter(|other| other.spec.stack != spec.stack)?.spec;
            let source = before.record::<StackSource>(other.stack.as_deref()?)?;
            (!source.content.settings.allowed.contains(&permission)).then(|| {
                warning!(
                    "route {} shares its host with service {}, which a commit has given {}", new.url(), other.name, route.url();
                    "use another host name, or push a commit without that route"
                )
            })
        })
    })
}
