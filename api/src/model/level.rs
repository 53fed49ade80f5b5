//! Feature levels: the objects and settings that a release understands.
//!
//! Each node reports its level. The cluster's level is the lowest of its managers, and never falls. Managers write only
//! what the cluster's level allows, and a task runs only on a node whose level covers its settings.

use super::feature::{Feature, newest};
use super::{ContainerSpec, MountOptions, MountSource, NodeDescription, Resources, TaskTemplate};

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
/// Level of 0.6.0: the probes and automatic rollbacks of releases, the timeline of stacks, deploy tokens, partial deploys,
/// `x-assets`, the former names of nodes, and putting a folder back that a restore has set aside.
pub const LEVEL_0_6: u32 = 8;
/// Level of 0.7.0: the settings that make a Compose file behave as it does under Docker Compose, stopped services, releases
/// side by side, automatic updates, and witnesses.
pub const LEVEL_0_7: u32 = 9;
/// Level of 0.8.0: consent to the effects of a change, and the settings that make its defaults safe.
pub const LEVEL_0_8: u32 = 10;
/// Level of this release.
pub const LEVEL: u32 = LEVEL_0_8;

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

impl TaskTemplate {
    /// Returns the lowest level of a node that honours all settings, and the settings that need this level.
    #[must_use]
    pub fn required_level(&self) -> (u32, &'static str) {
        // The managers apply the settings with `_`, or each release does.
        #[rustfmt::skip]
        let Self { container: spec, one_off, payloads, network_mode, restart: _, placement: _, networks: _, force: _, disconnect: _ } = self;
        let has_template = payloads.iter().any(|file| file.templating.is_some());
        let features = [
            Feature::ONE_OFF_COMMANDS.used_if(one_off.is_some()),
            spec.newest_feature(),
            Feature::TEMPLATES.used_if(has_template),
        ];
        if let Some(feature) = newest(&features) {
            return (feature.level, feature.name);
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
