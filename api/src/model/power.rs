//! Settings that give a task power over its node.

use super::{ContainerSpec, HostNamespaces, NetworkMode, TaskTemplate};

impl TaskTemplate {
    /// Returns the first setting that gives power, as the predicate of a sentence about the task.
    #[must_use]
    pub fn power(&self) -> Option<&'static str> {
        let ContainerSpec {
            privileged,
            mounts,
            devices,
            device_requests,
            device_cgroup_rules,
            cap_add,
            host_namespaces,
            security,
            ..
        } = &self.container;
        let binds = mounts.iter().any(|mount| mount.bind_root().is_some());
        let has_options = mounts
            .iter()
            .any(|mount| mount.has_plugin() || !mount.options.driver_opts.is_empty());
        let has_own_profile = security.seccomp.is_some()
            || security.apparmor.is_some()
            || !security.selinux.is_empty()
            || security.unmask_paths;
        let network = &self.network_mode;
        [
            (*privileged, "is privileged"),
            (binds, "mounts a path of its node"),
            (has_options, "mounts a volume with driver options"),
            (
                !devices.is_empty()
                    || !device_requests.is_empty()
                    || !device_cgroup_rules.is_empty(),
                "has devices of its node",
            ),
            (!cap_add.is_empty(), "has added capabilities"),
            (
                *host_namespaces != HostNamespaces::default() || *network == NetworkMode::Host,
                "shares a namespace with its node",
            ),
            (
                matches!(network, NetworkMode::Service(_)),
                "shares the network of another service",
            ),
            (
                self.host_service().is_some(),
                "shares a namespace with another service",
            ),
            (has_own_profile, "has its own `security_opt`"),
        ]
        .into_iter()
        .find_map(|(is_set, power)| is_set.then_some(power))
    }
}
