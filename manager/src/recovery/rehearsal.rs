//! The services of a rehearsal that could reach the outside although its nodes refuse the connections of all tasks. Pure.

use api::model::{LogSettings, NetworkMode, Service, ServiceId, TaskTemplate};
use api::state::State;
use scheduler::volumes::writes_remotely;
use std::path::Path;

/// Paths of the Docker socket on a node.
const DOCKER_SOCKETS: [&str; 3] = [
    "/run/docker.sock",
    "/var/run/docker.sock",
    "/run/clusterd/docker.sock",
];

/// A service that a rehearsal doesn't run.
#[derive(Debug)]
pub struct LeftOut {
    pub id: ServiceId,
    pub name: String,
    /// Predicate of a sentence about the service.
    pub reason: &'static str,
}

/// Returns the services that can't be isolated.
pub(super) fn left_out(state: &State) -> Vec<LeftOut> {
    let mut found = Vec::new();
    for service in state.services().values() {
        if let Some(reason) = way_out(state, service) {
            found.push(LeftOut {
                id: service.id,
                name: service.spec.name.clone(),
                reason,
            });
        }
    }
    found
}

fn way_out(state: &State, service: &Service) -> Option<&'static str> {
    if writes_remotely(service) {
        return Some("would write to the real cluster's network storage");
    }
    // Until an update has worked, a slot may run the earlier template.
    let earlier = state.fallback(service).map(|_| service.templates());
    let mut templates = earlier
        .into_iter()
        .flatten()
        .chain([&service.spec.template]);
    templates.find_map(|template| {
        if uses_node_network(state, template) {
            Some("could connect to the outside through the node's network")
        } else if mounts_docker_socket(template) {
            Some("could start containers that connect to the outside, through the Docker socket")
        } else {
            None
        }
    })
}

fn uses_node_network(state: &State, template: &TaskTemplate) -> bool {
    match &template.network_mode {
        NetworkMode::Host => true,
        NetworkMode::Service(name) => state
            .service_by_name(name)
            .is_some_and(|owner| owner.spec.template.network_mode == NetworkMode::Host),
        NetworkMode::Networks | NetworkMode::None => false,
    }
}

fn mounts_docker_socket(template: &TaskTemplate) -> bool {
    let mounts = template.container.mounts.iter();
    mounts.filter_map(|mount| mount.bind_root()).any(|path| {
        path.ends_with("/docker.sock")
            || DOCKER_SOCKETS
                .iter()
                .any(|socket| Path::new(socket).starts_with(path))
    })
}

/// Gives a service the default log driver in place of one with which its node sends the logs to a server.
pub(super) fn keep_logs_local(service: &mut Service) {
    for spec in std::iter::once(&mut service.spec).chain(service.previous.as_deref_mut()) {
        let logging = &mut spec.template.container.logging;
        if !logging.is_local() {
            *logging = LogSettings::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{mount, service, state_of};
    use api::model::MountSource;
    use api::state::Op;

    #[test]
    fn services_with_a_way_around_the_isolation_are_left_out() {
        let names = ["web", "host", "sidecar", "updater", "monitor"];
        let mut services: Vec<Service> = (1..)
            .zip(names)
            .map(|(id, name)| service(id, name))
            .collect();
        services[1].spec.template.network_mode = NetworkMode::Host;
        services[2].spec.template.network_mode = NetworkMode::Service("host".into());
        for (index, path) in [
            (0, "/srv/web"),
            (3, "/var/run/docker.sock"),
            (4, "/var/run"),
        ] {
            services[index].spec.template.container.mounts =
                vec![mount(MountSource::Bind(path.into()))];
        }
        let state = state_of(
            services
                .into_iter()
                .map(Box::new)
                .map(Op::CreateService)
                .collect(),
        );
        let found: Vec<String> = left_out(&state)
            .into_iter()
            .map(|service| service.name)
            .collect();
        assert_eq!(found, names[1..]);
    }

    #[test]
    fn no_log_leaves_the_node() {
        let mut web = service(1, "web");
        web.spec.template.container.logging.driver = "gelf".into();
        keep_logs_local(&mut web);
        assert_eq!(web.spec.template.container.logging, LogSettings::default());
    }
}
