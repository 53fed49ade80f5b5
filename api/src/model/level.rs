//! Feature levels: the objects and settings that a release understands.
//!
//! Each node reports its level. The cluster's level is the lowest of its managers, and never falls. Managers write only
//! what the cluster's level allows, and a task runs only on a node whose level covers its settings.

use super::{
    ContainerSpec, Mount, MountOptions, MountSource, NodeDescription, Resources, TaskTemplate,
};

/// Level of 0.1.0.
const LEVEL_0_1: u32 = 1;
/// Level of the release 8d19223: most settings of containers, a node's own containers, and the exchange of images.
const LEVEL_8D19223: u32 = 2;
/// Level of builds before 0.2.0: volumes as objects of the cluster, and project files.
pub const LEVEL_0_2_PRE: u32 = 3;
/// Level of 0.2.0: delayed replacement, rebalancing, strict workers and the settings of the data path.
pub const LEVEL_0_2: u32 = 4;
/// Level of 0.3.0: the releases of stacks, and the return of a slot to the revision that last worked.
pub const LEVEL_0_3: u32 = 5;
/// Level of 0.4.0: policies that stay with their volumes, lines of descent, services that outlast their removal, second
/// factors, closed subnets and `x-allow`.
pub const LEVEL_0_4: u32 = 6;
/// Level of 0.5.0: the phases of releases, the health paths of routes, setting back the times of a wrong clock, and the
/// encryption of all traffic.
pub const LEVEL_0_5: u32 = 7;
/// Level of 0.6.0: the former names of nodes, and putting a folder back that a restore has set aside.
pub const LEVEL_0_6: u32 = 8;
/// Level of this release.
pub const LEVEL: u32 = LEVEL_0_6;

impl NodeDescription {
    /// Returns the node's level, also for releases that don't report one.
    #[must_use]
    pub fn feature_level(&self) -> u32 {
        match self.level {
            0 if self.stores_containers => LEVEL_8D19223,
            0 => LEVEL_0_1,
            level => level,
        }
    }
}

impl ContainerSpec {
    /// Returns the first setting that needs [`LEVEL_0_2`].
    #[must_use]
    pub fn guards_setting(&self) -> Option<&'static str> {
        // All fields are named, so that a new one doesn't compile without its level. `_` is for those of `LEVEL_8D19223` and before.
        #[rustfmt::skip]
        let Self {
            device_requests, pid_service, ipc_service, logging, mounts,
            image: _, pinned_image: _, entrypoint: _, command: _, env: _, labels: _, working_dir: _, user: _, group_add: _,
            hostname: _, domainname: _, extra_hosts: _, dns: _, tty: _, stdin_open: _, read_only: _, init: _, shm_size: _,
            ulimits: _, sysctls: _, cap_add: _, cap_drop: _, privileged: _, devices: _, device_cgroup_rules: _, security: _,
            host_namespaces: _, cgroup_parent: _, oom_score_adj: _, stop_signal: _, stop_grace_ms: _, platform: _, pull_policy: _,
            healthcheck: _,
            resources: Resources {
                nano_cpus_max: _, memory_bytes_max: _, pids_max: _, nano_cpus_reserved: _, memory_bytes_reserved: _, generic: _,
                cpu_shares: _, cpuset: _, memory_swap_bytes_max: _, memory_swappiness: _, oom_kill_disable: _,
            },
        } = self;
        let shares = pid_service.is_some() || ipc_service.is_some();
        let has_new_driver = matches!(logging.driver.as_str(), "fluentd" | "gelf");
        [
            (!device_requests.is_empty(), "GPUs and other CDI devices"),
            (shares, "pid or ipc of another service"),
            (has_new_driver, "the log drivers fluentd and gelf"),
            (mounts.iter().any(Mount::has_plugin), "volume plugins"),
        ]
        .into_iter()
        .find_map(|(is_set, setting)| is_set.then_some(setting))
    }
}

impl super::ServiceSpec {
    /// Returns the first setting that a leader before [`LEVEL_0_2`] would drop without an error.
    #[must_use]
    pub fn guards_setting(&self) -> Option<&'static str> {
        let container = &self.template.container;
        let is_counted = self.max_concurrent.is_some() || !container.resources.generic.is_empty();
        let counted = is_counted.then_some("generic resources and a limit of concurrent tasks");
        let scheduled = self.schedule.is_some().then_some("scheduled jobs");
        let routes = (!self.routes.is_empty()).then_some("routes");
        container
            .guards_setting()
            .or(counted)
            .or(scheduled)
            .or(routes)
    }
}

impl TaskTemplate {
    /// Returns the lowest level of a node that honours all settings, and the settings that need this level.
    #[must_use]
    pub fn required_level(&self) -> (u32, &'static str) {
        // The managers apply the settings with `_`, or each release does.
        #[rustfmt::skip]
        let Self { container: spec, one_off, payloads, network_mode, restart: _, placement: _, networks: _, force: _, disconnect: _ } = self;
        if one_off.is_some() {
            return (LEVEL_0_3, "one-off commands");
        }
        if let Some(setting) = spec.guards_setting() {
            return (LEVEL_0_2, setting);
        }
        if payloads.iter().any(|file| file.templating.is_some()) {
            return (LEVEL_0_2, "templates in secrets and configs");
        }
        if self.project_digests().next().is_some() {
            return (LEVEL_0_2_PRE, "project files");
        }
        let has_plain_mounts = spec.mounts.iter().all(|mount| {
            #[rustfmt::skip]
            let MountOptions { subpath, no_copy, propagation, driver_opts, create_source: _, labels: _, driver: _, project: _ } = &mount.options;
            subpath.is_none()
                && !no_copy
                && propagation.is_none()
                && driver_opts.is_empty()
                && !matches!(mount.source, MountSource::Tmpfs(_))
        });
        // The settings of the first release, and those that the managers apply.
        let first = ContainerSpec {
            image: spec.image.clone(),
            pinned_image: spec.pinned_image.clone(),
            entrypoint: spec.entrypoint.clone(),
            command: spec.command.clone(),
            env: spec.env.clone(),
            mounts: spec.mounts.clone(),
            labels: spec.labels.clone(),
            resources: Resources {
                nano_cpus_reserved: spec.resources.nano_cpus_reserved,
                memory_bytes_reserved: spec.resources.memory_bytes_reserved,
                ..Resources::default()
            },
            ..ContainerSpec::default()
        };
        if !has_plain_mounts {
            (LEVEL_8D19223, "options of mounts")
        } else if !network_mode.is_default() {
            (LEVEL_8D19223, "network_mode")
        } else if *spec != first {
            (
                LEVEL_8D19223,
                "settings other than image, command, environment and labels",
            )
        } else {
            (LEVEL_0_1, "containers")
        }
    }
}
