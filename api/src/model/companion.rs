//! Services whose tasks join namespaces of another service's task, and therefore run on its node.

use super::{NetworkMode, TaskTemplate};

impl TaskTemplate {
    /// Returns the services that `network_mode`, `pid` and `ipc` name. A valid template names at most one.
    pub fn host_services(&self) -> impl Iterator<Item = &str> {
        let network = match &self.network_mode {
            NetworkMode::Service(name) => Some(name),
            _ => None,
        };
        let services = network
            .into_iter()
            .chain(&self.container.pid_service)
            .chain(&self.container.ipc_service);
        services.map(String::as_str)
    }

    /// Returns the full name of the service whose namespaces the tasks join.
    #[must_use]
    pub fn host_service(&self) -> Option<&str> {
        self.host_services().next()
    }
}
