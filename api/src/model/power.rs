//! The one classification of what the settings of a service reach beyond its own stack.
//!
//! Each pattern here names all fields, so a new one doesn't compile until someone has decided on it. `_` means that it affects
//! only the service, or that `planner::sources::limits` checks the object which it names.

use super::{
    ContainerSpec, HTTP_PORT, HTTPS_PORT, HostNamespaces, LogSettings, Mount, MountOptions,
    NetworkMode, Resources, SecurityOptions, ServiceSpec, TaskTemplate,
};

/// Log drivers that connect to nothing but the node's journal.
const LOCAL_LOGS: [&str; 5] = ["", "json-file", "local", "none", "journald"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// Whoever controls the task may control its node.
    Node,
    /// The setting can harm other stacks.
    Others,
}

/// A setting: whether it is used, its reach, and the predicate of a sentence about the task.
type Class = (bool, Reach, &'static str);

impl LogSettings {
    /// Returns true if the driver sends no logs to a server.
    #[must_use]
    pub fn is_local(&self) -> bool {
        LOCAL_LOGS.contains(&self.driver.as_str())
    }
}

impl TaskTemplate {
    /// Returns the first setting that gives power over the node, as the predicate of a sentence about the task.
    #[must_use]
    pub fn power(&self) -> Option<&'static str> {
        let mut classes = self.classes();
        classes.find_map(|(is_set, reach, text)| (is_set && reach == Reach::Node).then_some(text))
    }

    fn classes(&self) -> impl Iterator<Item = Class> {
        use Reach::{Node, Others};
        #[rustfmt::skip]
        let Self { container, network_mode, restart: _, placement: _, networks: _, payloads: _, force: _, disconnect: _, one_off: _ } = self;
        #[rustfmt::skip]
        let ContainerSpec {
            privileged, mounts, devices, device_requests, device_cgroup_rules, cap_add, host_namespaces, pid_service, ipc_service,
            security, cgroup_parent, oom_score_adj, resources, logging,
            image: _, pinned_image: _, assets: _, entrypoint: _, command: _, env: _, labels: _, working_dir: _, user: _, group_add: _,
            hostname: _, domainname: _, extra_hosts: _, dns: _, tty: _, stdin_open: _, read_only: _, init: _, shm_size: _,
            ulimits: _, sysctls: _, cap_drop: _, stop_signal: _, stop_grace_ms: _, platform: _, pull_policy: _, healthcheck: _,
        } = container;
        #[rustfmt::skip]
        let Resources {
            oom_kill_disable, nano_cpus_max: _, memory_bytes_max: _, pids_max: _, nano_cpus_reserved: _, memory_bytes_reserved: _,
            generic: _, cpu_shares: _, cpuset: _, memory_swap_bytes_max: _, memory_swappiness: _,
        } = resources;
        #[rustfmt::skip]
        let SecurityOptions { seccomp, apparmor, selinux, unmask_paths, no_new_privileges: _ } = security;
        let has_devices =
            !devices.is_empty() || !device_requests.is_empty() || !device_cgroup_rules.is_empty();
        let shares_with_node =
            *host_namespaces != HostNamespaces::default() || *network_mode == NetworkMode::Host;
        let has_own_profile =
            seccomp.is_some() || apparmor.is_some() || !selinux.is_empty() || *unmask_paths;
        let evades_killer = oom_score_adj.is_some_and(|it| it < 0) || *oom_kill_disable;
        #[rustfmt::skip]
        let classes = [
            (has_devices, Node, "has devices of its node"),
            (!cap_add.is_empty(), Node, "has added capabilities"),
            (shares_with_node, Node, "shares a namespace with its node"),
            (matches!(network_mode, NetworkMode::Service(_)), Node, "shares the network of another service"),
            (pid_service.is_some() || ipc_service.is_some(), Node, "shares a namespace with another service"),
            (has_own_profile, Node, "has its own `security_opt`"),
            (!logging.is_local(), Others, "lets its node send logs"),
            (cgroup_parent.is_some(), Others, "chooses its cgroup"),
            (evades_killer, Others, "evades the OOM killer"),
        ];
        let first = std::iter::once((*privileged, Node, "is privileged"));
        first
            .chain(mounts.iter().flat_map(mount_classes))
            .chain(classes)
    }
}

fn mount_classes(mount: &Mount) -> [Class; 3] {
    #[rustfmt::skip]
    let Mount { options, source: _, target: _, read_only: _ } = mount;
    #[rustfmt::skip]
    let MountOptions { driver_opts, project, driver: _, subpath: _, no_copy: _, propagation: _, create_source: _, labels: _ } = options;
    let is_nested = project.as_ref().is_some_and(|it| it.root.is_some());
    #[rustfmt::skip]
    let classes = [
        (is_nested, Reach::Others, "mounts a folder inside another one that is mounted and written"),
        (mount.bind_root().is_some(), Reach::Node, "mounts a path of its node"),
        (mount.has_plugin() || !driver_opts.is_empty(), Reach::Node, "mounts a volume with driver options"),
    ];
    classes
}

impl ServiceSpec {
    /// Returns the first setting that gives power over the node or can harm other stacks, like [`TaskTemplate::power`].
    #[must_use]
    pub fn outreach(&self) -> Option<&'static str> {
        #[rustfmt::skip]
        let Self {
            template, ports, ingress_ports, name: _, stack: _, labels: _, mode: _, endpoint_mode: _, port_access: _, routes: _,
            registry_auth: _, depends_on: _, update: _, rollback: _, job: _, gives_up: _, may_finish: _, schedule: _, addresses: _,
            max_concurrent: _, platforms: _, docker_form: _, variables: _, container_name: _, expose: _,
        } = self;
        let mut published = (ports.iter().map(|it| it.published))
            .chain(ingress_ports.iter().map(|it| it.published));
        let takes_routes = published.any(|port| [HTTP_PORT, HTTPS_PORT].contains(&port));
        let own = (
            takes_routes,
            Reach::Others,
            "publishes a port of the routes",
        );
        let mut classes = template.classes().chain([own]);
        classes.find_map(|(is_set, _, text)| is_set.then_some(text))
    }
}
