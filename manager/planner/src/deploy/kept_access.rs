//! Keeps the tighter access rules of a stack through a rollback, with the services that check its logins. Pure.

use api::message;
use api::model::{Message, Route, ServiceSpec, StackService, StackSpec};
use api::state::State;
use scheduler::access_rules;
use std::collections::BTreeSet;

/// Gives the `target` of a rollback the present rules where they are tighter, and returns the remarks about that.
pub(super) fn keep(state: &State, target: &mut StackSpec) -> Vec<Message> {
    let present: Vec<&ServiceSpec> = state
        .services_of_stack(&target.name)
        .map(|service| &service.spec)
        .collect();
    let services = target.services.values();
    let mut specs: Vec<ServiceSpec> = services.map(|service| service.spec.clone()).collect();
    access_rules::keep(&mut specs, &present);

    let mut remarks = Vec::new();
    let guarded: BTreeSet<String> = specs
        .iter()
        .flat_map(|spec| changed_listeners(&target.services[&spec.name].spec, spec))
        .collect();
    if !guarded.is_empty() {
        remarks.push(message!(
            "the present access rules of {} stay in force",
            api::text::few(guarded.iter().map(String::as_str));
            "to change them, deploy a file with other rules"
        ));
    }
    for spec in login_services(state, &target.name, &specs) {
        remarks.push(message!(
            "service {} stays, because forward_auth needs it",
            spec.name
        ));
        specs.push(spec.clone());
    }
    for spec in specs {
        let service: &mut StackService = target.services.entry(spec.name.clone()).or_default();
        service.spec = spec;
    }
    remarks
}

/// Returns the routes and ports whose rules differ between two configurations of a service.
fn changed_listeners(old: &ServiceSpec, new: &ServiceSpec) -> Vec<String> {
    let routes = new.routes.iter();
    let routes = routes.filter(|route| !old.routes.contains(route));
    let ports = new
        .port_access
        .iter()
        .filter(|limit| !old.port_access.contains(limit))
        .map(|limit| format!("port {} of {}", limit.target, new.name));
    routes.map(Route::url).chain(ports).collect()
}

/// Returns the services of a stack that `returning` lacks although its routes need them: those of `forward_auth`, and the services that
/// these depend on.
pub(super) fn login_services<'a>(
    state: &'a State,
    stack: &str,
    returning: &[ServiceSpec],
) -> Vec<&'a ServiceSpec> {
    let mut unvisited = Vec::new();
    for spec in returning {
        let logins = spec.routes.iter().flat_map(|route| &route.forward_auth);
        unvisited.extend(logins.filter_map(|auth| state.checker(spec, auth)));
    }
    let mut needed: Vec<&ServiceSpec> = Vec::new();
    while let Some(service) = unvisited.pop() {
        let spec = &service.spec;
        let mut known = returning.iter().chain(needed.iter().copied());
        if spec.stack.as_deref() != Some(stack) || known.any(|other| other.name == spec.name) {
            continue;
        }
        needed.push(spec);
        let dependencies = spec.depends_on.iter();
        unvisited.extend(dependencies.filter_map(|on| state.service_by_name(&on.service)));
    }
    needed
}

#[cfg(test)]
mod tests {
    use crate::deploy::{Author, Rollback, rollback};
    use crate::testing::{apply, deploy, new_id, stack, two_nodes};
    use api::model::Timestamp;

    const OPEN: &str = "
services:
  web: {image: 'app:1', scale: 0, ports: ['8080:80'], x-routes: ['http://a.test -> 80']}";

    const GUARDED: &str = "
services:
  web:
    image: 'app:2'
    scale: 0
    ports: [{published: 8080, target: 80, x-allow: 10.0.0.0/8}]
    x-routes: [{url: 'http://a.test', port: 80, allow: 10.0.0.0/8, forward_auth: 'http://login/'}]
  login: {image: login, scale: 0, depends_on: [sessions]}
  sessions: {image: redis, scale: 0}
  other: {image: other, scale: 0}";

    #[test]
    fn a_rollback_keeps_the_rules_that_the_last_release_added() {
        let mut state = two_nodes();
        deploy(&mut state, &stack("shop", OPEN), "");
        deploy(&mut state, &stack("shop", GUARDED), "");
        let guarded = state.service_by_name("shop_web").unwrap().spec.clone();

        let request = Rollback {
            stack: "shop",
            to: Some(1),
            ..Rollback::default()
        };
        let planned = rollback(&state, &request, &Author::default(), Timestamp(9), new_id);
        let (ops, reply) = planned.unwrap();
        apply(&mut state, ops);

        let web = &state.service_by_name("shop_web").unwrap().spec;
        assert_eq!(web.template.container.image, "app:1");
        assert_eq!(web.routes, guarded.routes);
        assert_eq!(web.port_access, guarded.port_access);
        assert_eq!(reply.removed, ["service shop_other"]);
    }
}
