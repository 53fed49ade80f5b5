//! The features that a user can ask for, with the [level](super::LEVEL) that each needs.
//!
//! A leader of an earlier release drops unknown fields without an error. So each client checks the newest feature of its request
//! against the cluster's level, and so does the leader for the other managers.
//!
//! The structs are taken apart without `..`, so a new setting doesn't compile without its feature. A setting with `_` needs none:
//! it is older than 0.2.0, it comes with another feature, or nothing is lost without it.

use super::{
    BackupOptions, BackupPolicy, ContainerSpec, LEVEL_0_2, LEVEL_0_3, LEVEL_0_4, LEVEL_0_5,
    LEVEL_0_6, LEVEL_0_7, LEVEL_0_8, Mount, Resources, ServiceSpec, StackSpec, VolumePolicy,
};
use std::fmt;

/// A setting or a command that earlier releases lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Feature {
    /// Lowest level that has it.
    pub level: u32,
    /// Its name in a refusal.
    pub name: &'static str,
}

#[rustfmt::skip]
impl Feature {
    pub const CDI_DEVICES: Self = Self::new(LEVEL_0_2, "GPUs and other CDI devices");
    pub const SHARED_NAMESPACES: Self = Self::new(LEVEL_0_2, "pid or ipc of another service");
    pub const REMOTE_LOG_DRIVERS: Self = Self::new(LEVEL_0_2, "the log drivers fluentd and gelf");
    pub const VOLUME_PLUGINS: Self = Self::new(LEVEL_0_2, "volume plugins");
    pub const COUNTED_RESOURCES: Self = Self::new(LEVEL_0_2, "generic resources and a limit of concurrent tasks");
    pub const SCHEDULED_JOBS: Self = Self::new(LEVEL_0_2, "scheduled jobs");
    pub const ROUTES: Self = Self::new(LEVEL_0_2, "routes");
    pub const VOLUME_POLICIES: Self = Self::new(LEVEL_0_2, "x-backup and x-standby");
    pub const TEMPLATES: Self = Self::new(LEVEL_0_2, "templates in secrets and configs");
    pub const CERTIFICATE_EXPIRY: Self = Self::new(LEVEL_0_2, "NodeCertExpiry");

    pub const ONE_OFF_COMMANDS: Self = Self::new(LEVEL_0_3, "one-off commands");
    pub const DUMP_POLICY: Self = Self::new(LEVEL_0_3, "dump in x-backup");
    pub const DUMPS: Self = Self::new(LEVEL_0_3, "dumps");
    pub const DNS: Self = Self::new(LEVEL_0_3, "dns");
    pub const STACK_LOGS: Self = Self::new(LEVEL_0_3, "logs of a stack");
    pub const PUBLIC_ADDRESS: Self = Self::new(LEVEL_0_3, "--public-addr");
    pub const REPOSITORY_PRUNE: Self = Self::new(LEVEL_0_3, "repository prune");
    pub const GIT_LINKS: Self = Self::new(LEVEL_0_3, "stack link");
    pub const PROXY_PROTOCOL_AND_EAB: Self = Self::new(LEVEL_0_3, "--proxy-protocol and --acme-eab-id");

    pub const BEFORE_RELEASE: Self = Self::new(LEVEL_0_4, "before_release");
    pub const PORT_ACCESS: Self = Self::new(LEVEL_0_4, "x-allow");
    pub const CLUSTER_NAME: Self = Self::new(LEVEL_0_4, "--name");
    pub const CLOSED_SUBNETS: Self = Self::new(LEVEL_0_4, "--closed-subnet");
    pub const GIT_TAGS: Self = Self::new(LEVEL_0_4, "--tag and --renew");
    pub const SECOND_FACTOR: Self = Self::new(LEVEL_0_4, "--totp");

    pub const HEALTH_PATH: Self = Self::new(LEVEL_0_5, "health_path");
    pub const POINT_IN_TIME: Self = Self::new(LEVEL_0_5, "point_in_time");
    pub const RESTORE_TESTS: Self = Self::new(LEVEL_0_5, "rehearse");
    pub const DUMP_LOADING: Self = Self::new(LEVEL_0_5, "load");
    pub const ENCRYPTION: Self = Self::new(LEVEL_0_5, "--encrypt");
    pub const CLONES: Self = Self::new(LEVEL_0_5, "stack clone");
    pub const ROLLBACK_WITH_DATA: Self = Self::new(LEVEL_0_5, "--data");
    pub const RESTORE_AT_TIME: Self = Self::new(LEVEL_0_5, "--at");
    pub const BIN: Self = Self::new(LEVEL_0_5, "--bin");
    pub const ACKNOWLEDGE: Self = Self::new(LEVEL_0_5, "volume acknowledge");

    pub const ARCHIVE_INTERVAL: Self = Self::new(LEVEL_0_6, "archive_every");
    pub const ASSETS: Self = Self::new(LEVEL_0_6, "x-assets");
    pub const PARTIAL_DEPLOY: Self = Self::new(LEVEL_0_6, "--only");
    pub const DEPLOY_TOKENS: Self = Self::new(LEVEL_0_6, "deploy tokens");
    pub const BUILD_CONTEXTS: Self = Self::new(LEVEL_0_6, "additional_contexts");

    pub const STOPPED_SERVICES: Self = Self::new(LEVEL_0_7, "stopping a service");
    pub const SIDE_BY_SIDE: Self = Self::new(LEVEL_0_7, "--side-by-side");
    pub const BACKUP_ALL: Self = Self::new(LEVEL_0_7, "x-backup-all");
    pub const AUTO_UPDATE: Self = Self::new(LEVEL_0_7, "x-auto-update");
    pub const OUTDATED_IMAGES: Self = Self::new(LEVEL_0_7, "image outdated");
    pub const WITNESS: Self = Self::new(LEVEL_0_7, "--witness");
    pub const SEVERAL_LOGS: Self = Self::new(LEVEL_0_7, "logs of several services");

    pub const INACTIVE_PROFILES: Self = Self::new(LEVEL_0_8, "keeping the services of an inactive profile");
    pub const INHERITED_ACCESS: Self = Self::new(LEVEL_0_8, "public in a route");
}

/// Refusal of a feature that the cluster's level doesn't cover.
#[derive(Debug, thiserror::Error)]
#[error("{0}: a manager runs an earlier version; upgrade clusterd on all managers first")]
pub struct MissingFeature(Feature);

impl Feature {
    const fn new(level: u32, name: &'static str) -> Self {
        Self { level, name }
    }

    /// Returns true if a cluster or a node of this level lacks the feature.
    #[must_use]
    pub fn is_missing_at(self, level: u32) -> bool {
        level < self.level
    }

    /// Refuses the feature for a cluster that lacks it.
    pub fn require(self, cluster_level: u32) -> Result<(), MissingFeature> {
        if self.is_missing_at(cluster_level) {
            return Err(MissingFeature(self));
        }
        Ok(())
    }

    pub(super) fn used_if(self, is_used: bool) -> Option<Self> {
        is_used.then_some(self)
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name)
    }
}

/// Returns the first of the features with the highest level.
pub(super) fn newest(features: &[Option<Feature>]) -> Option<Feature> {
    features
        .iter()
        .flatten()
        .copied()
        .rev()
        .max_by_key(|feature| feature.level)
}

impl StackSpec {
    /// Returns the feature of the stack that needs the highest level.
    #[must_use]
    pub fn newest_feature(&self) -> Option<Feature> {
        let has_template = self.payloads.iter().any(|payload| payload.is_template);
        let mut features = Vec::new();
        features.extend(
            self.services
                .values()
                .map(|service| service.spec.newest_feature()),
        );
        features.extend(
            self.policies
                .values()
                .map(|policy| Some(policy.newest_feature())),
        );
        features.push(Feature::TEMPLATES.used_if(has_template));
        features.push(Feature::BACKUP_ALL.used_if(self.backup_all.is_some()));
        features.push(Feature::AUTO_UPDATE.used_if(self.auto_update.is_some()));
        features.push(Feature::PARTIAL_DEPLOY.used_if(!self.only.is_empty()));
        features.push(Feature::INACTIVE_PROFILES.used_if(!self.inactive.is_empty()));
        newest(&features)
    }
}

impl ServiceSpec {
    /// Returns the feature of the service that needs the highest level.
    #[must_use]
    pub fn newest_feature(&self) -> Option<Feature> {
        let Self {
            template,
            max_concurrent,
            schedule,
            routes,
            port_access,
            name: _,
            stack: _,
            labels: _,
            mode: _,
            endpoint_mode: _,
            ports: _,
            ingress_ports: _,
            container_name: _,
            expose: _,
            registry_auth: _,
            depends_on: _,
            update: _,
            rollback: _,
            job: _,
            gives_up: _,
            may_finish: _,
            addresses: _,
            platforms: _,
            docker_form: _,
            variables: _,
        } = self;
        let is_counted =
            max_concurrent.is_some() || !template.container.resources.generic.is_empty();
        let route_option = routes.iter().find_map(|route| route.option_of_0_3());
        newest(&[
            template.container.newest_feature(),
            Feature::COUNTED_RESOURCES.used_if(is_counted),
            Feature::SCHEDULED_JOBS.used_if(schedule.is_some()),
            Feature::ROUTES.used_if(!routes.is_empty()),
            route_option.map(|key| Feature::new(LEVEL_0_3, key)),
            Feature::PORT_ACCESS.used_if(!port_access.is_empty()),
            Feature::HEALTH_PATH.used_if(self.has_health_path()),
            Feature::INHERITED_ACCESS.used_if(routes.iter().any(|route| route.public.is_some())),
        ])
    }
}

impl ContainerSpec {
    /// Returns the feature of the container that needs the highest level. Its node needs that level, too.
    #[must_use]
    pub fn newest_feature(&self) -> Option<Feature> {
        let Self {
            assets,
            device_requests,
            pid_service,
            ipc_service,
            logging,
            mounts,
            resources,
            image: _,
            pinned_image: _,
            entrypoint: _,
            command: _,
            env: _,
            labels: _,
            working_dir: _,
            user: _,
            group_add: _,
            hostname: _,
            domainname: _,
            extra_hosts: _,
            dns: _,
            tty: _,
            stdin_open: _,
            read_only: _,
            init: _,
            shm_size: _,
            ulimits: _,
            sysctls: _,
            cap_add: _,
            cap_drop: _,
            privileged: _,
            devices: _,
            device_cgroup_rules: _,
            security: _,
            host_namespaces: _,
            cgroup_parent: _,
            oom_score_adj: _,
            stop_signal: _,
            stop_grace_ms: _,
            platform: _,
            pull_policy: _,
            healthcheck: _,
        } = self;
        let Resources {
            nano_cpus_max: _,
            memory_bytes_max: _,
            pids_max: _,
            nano_cpus_reserved: _,
            memory_bytes_reserved: _,
            generic: _,
            cpu_shares: _,
            cpuset: _,
            memory_swap_bytes_max: _,
            memory_swappiness: _,
            oom_kill_disable: _,
        } = resources;
        newest(&[
            Feature::ASSETS.used_if(!assets.is_empty()),
            Feature::CDI_DEVICES.used_if(!device_requests.is_empty()),
            Feature::SHARED_NAMESPACES.used_if(pid_service.is_some() || ipc_service.is_some()),
            Feature::REMOTE_LOG_DRIVERS
                .used_if(matches!(logging.driver.as_str(), "fluentd" | "gelf")),
            Feature::VOLUME_PLUGINS.used_if(mounts.iter().any(Mount::has_plugin)),
        ])
    }
}

impl VolumePolicy {
    /// Returns the feature of the policy that needs the highest level.
    #[must_use]
    pub fn newest_feature(&self) -> Feature {
        let Self {
            backup,
            standby: _,
            skips_backup: _,
            ended_backup: _,
        } = self;
        backup
            .as_ref()
            .and_then(BackupPolicy::newest_feature)
            .unwrap_or(Feature::VOLUME_POLICIES)
    }
}

impl BackupPolicy {
    fn newest_feature(&self) -> Option<Feature> {
        let Self {
            options,
            before_release,
            point_in_time_ms,
            rehearse,
            repository: _,
            schedule: _,
            keep: _,
            skips_releases: _,
        } = self;
        let BackupOptions {
            dump,
            load,
            check: _,
            before: _,
            after: _,
            service: _,
            timeout_ms: _,
            stop: _,
            archive_every_ms,
            max_pause_ms: _,
            binds: _,
        } = options;
        newest(&[
            Feature::ARCHIVE_INTERVAL.used_if(archive_every_ms.is_some()),
            Feature::DUMP_POLICY.used_if(!dump.is_empty()),
            Feature::BEFORE_RELEASE.used_if(*before_release),
            Feature::POINT_IN_TIME.used_if(point_in_time_ms.is_some()),
            Feature::RESTORE_TESTS.used_if(rehearse.is_some()),
            Feature::DUMP_LOADING.used_if(!load.is_empty()),
        ])
    }
}
