//! `TaskTemplate`: resources, restarts, placement, networks and logging.

use super::container;
use crate::protocol::{ApiError, Result};
use crate::swarm::values::{
    duration_ms, invalid, is_set, nanoseconds, nonzero, number, positive, positive_ms, signed, word,
};
use api::model::{
    GenericResource, LogSettings, NetworkAttachment, NetworkMode, Placement, Platform, Resources,
    RestartPolicy, TaskTemplate,
};
use docker_types::models::{
    self, GenericResourcesInner, GenericResourcesInnerDiscreteResourceSpec as Discrete,
    GenericResourcesInnerNamedResourceSpec as Named, Limit, ResourceObject, TaskSpecPlacement,
    TaskSpecPlacementPreferences, TaskSpecPlacementSpread, TaskSpecResources,
    TaskSpecRestartPolicy,
};
use docker_types::swarm::{Driver, NetworkAttachmentConfig, TaskSpec};

/// The only runtime of tasks.
pub(super) const RUNTIME: &str = "container";

pub(super) fn read(task: TaskSpec) -> Result<TaskTemplate> {
    if !["", RUNTIME].contains(&task.runtime.as_str()) || is_set(&task.plugin_spec) {
        let problem = "tasks are containers; leave out Runtime and PluginSpec";
        return Err(invalid("TaskTemplate.Runtime", problem));
    }
    let (mut container, payloads) = container::read(task.container_spec)?;
    container.resources = read_resources(task.resources.unwrap_or_default())?;
    container.logging = read_logging(task.log_driver.unwrap_or_default());
    let mut template = TaskTemplate {
        container,
        payloads,
        restart: read_restart(&task.restart_policy.unwrap_or_default())?,
        placement: read_placement(&task.placement.unwrap_or_default())?,
        ..TaskTemplate::default()
    };
    read_networks(task.networks, &mut template)?;
    Ok(template)
}

pub(super) fn show(template: &TaskTemplate, platforms: &[Platform]) -> TaskSpec {
    let restart = &template.restart;
    TaskSpec {
        container_spec: container::show(&template.container, &template.payloads),
        resources: Some(show_resources(&template.container.resources)),
        log_driver: show_logging(&template.container.logging),
        restart_policy: (*restart != RestartPolicy::default()).then(|| show_restart(restart)),
        placement: Some(show_placement(&template.placement, platforms)),
        networks: show_networks(template),
        runtime: RUNTIME.into(),
        ..TaskSpec::default()
    }
}

fn read_networks(
    attachments: Vec<NetworkAttachmentConfig>,
    template: &mut TaskTemplate,
) -> Result<()> {
    const FIELD: &str = "TaskTemplate.Networks";
    for NetworkAttachmentConfig {
        target, aliases, ..
    } in attachments
    {
        match target.as_str() {
            "host" => template.network_mode = NetworkMode::Host,
            "none" => template.network_mode = NetworkMode::None,
            id => template.networks.push(NetworkAttachment {
                network: id.parse().map_err(|error| invalid(FIELD, error))?,
                aliases,
            }),
        }
    }
    if !template.network_mode.is_default() && !template.networks.is_empty() {
        return Err(invalid(
            FIELD,
            "host and none can't be combined with other networks",
        ));
    }
    Ok(())
}

fn show_networks(template: &TaskTemplate) -> Vec<NetworkAttachmentConfig> {
    let show = |target: &str, aliases: &[String]| NetworkAttachmentConfig {
        target: target.into(),
        aliases: aliases.to_vec(),
        ..NetworkAttachmentConfig::default()
    };
    let attachments = template.networks.iter();
    match template.network_mode {
        NetworkMode::Host => vec![show("host", &[])],
        NetworkMode::None => vec![show("none", &[])],
        _ => attachments
            .map(|on| show(&on.network.to_string(), &on.aliases))
            .collect(),
    }
}

fn read_resources(resources: TaskSpecResources) -> Result<Resources> {
    let limits = resources.limits.unwrap_or_default();
    let reserved = resources.reservations.unwrap_or_default();
    let generic = reserved.generic_resources.into_iter().flatten();
    Ok(Resources {
        nano_cpus_max: positive("Resources.Limits.NanoCPUs", limits.nano_cpus)?,
        memory_bytes_max: positive("Resources.Limits.MemoryBytes", limits.memory_bytes)?,
        // -1 means no limit.
        pids_max: limits
            .pids
            .and_then(nonzero)
            .and_then(|pids| pids.try_into().ok()),
        nano_cpus_reserved: positive("Resources.Reservations.NanoCPUs", reserved.nano_cpus)?,
        memory_bytes_reserved: positive(
            "Resources.Reservations.MemoryBytes",
            reserved.memory_bytes,
        )?,
        generic: generic.map(read_generic).collect::<Result<_>>()?,
        ..Resources::default()
    })
}

fn show_resources(resources: &Resources) -> TaskSpecResources {
    TaskSpecResources {
        limits: Some(Limit {
            nano_cpus: resources.nano_cpus_max.map(signed),
            memory_bytes: resources.memory_bytes_max.map(signed),
            pids: resources.pids_max.map(i64::from),
        }),
        reservations: Some(ResourceObject {
            nano_cpus: resources.nano_cpus_reserved.map(signed),
            memory_bytes: resources.memory_bytes_reserved.map(signed),
            generic_resources: nonzero(show_generic(&resources.generic)),
        }),
    }
}

fn read_generic(resource: GenericResourcesInner) -> Result<GenericResource> {
    const FIELD: &str = "Resources.Reservations.GenericResources";
    match (
        resource.discrete_resource_spec,
        resource.named_resource_spec,
    ) {
        (
            Some(Discrete {
                kind: Some(kind),
                value,
            }),
            None,
        ) => Ok(GenericResource::counted(
            &kind,
            number(FIELD, value)?.unwrap_or_default(),
        )),
        (
            None,
            Some(Named {
                kind: Some(kind),
                value: Some(name),
            }),
        ) => Ok(GenericResource::named(&kind, &name)),
        _ => Err(invalid(
            FIELD,
            "give either DiscreteResourceSpec or NamedResourceSpec, with Kind and Value",
        )),
    }
}

pub(crate) fn show_generic(resources: &[GenericResource]) -> Vec<GenericResourcesInner> {
    let show = |GenericResource { kind, count, name }: &GenericResource| GenericResourcesInner {
        discrete_resource_spec: name.is_empty().then(|| Discrete {
            kind: Some(kind.clone()),
            value: Some(signed(*count)),
        }),
        named_resource_spec: nonzero(name.clone()).map(|name| Named {
            kind: Some(kind.clone()),
            value: Some(name),
        }),
    };
    resources.iter().map(show).collect()
}

fn read_logging(Driver { mut name, options }: Driver) -> LogSettings {
    if name == "json-file" || name == "local" {
        name.clear();
    }
    LogSettings {
        driver: name,
        options,
    }
}

fn show_logging(logging: &LogSettings) -> Option<Driver> {
    (*logging != LogSettings::default()).then(|| Driver {
        name: nonzero(logging.driver.clone()).unwrap_or_else(|| "json-file".into()),
        options: logging.options.clone(),
    })
}

fn read_restart(restart: &TaskSpecRestartPolicy) -> Result<RestartPolicy> {
    Ok(RestartPolicy {
        condition: word(restart.condition).unwrap_or_default(),
        delay_ms: duration_ms("RestartPolicy.Delay", restart.delay)?,
        max_attempts: positive("RestartPolicy.MaxAttempts", restart.max_attempts)?,
        window_ms: positive_ms("RestartPolicy.Window", restart.window)?,
    })
}

pub(super) fn show_restart(restart: &RestartPolicy) -> TaskSpecRestartPolicy {
    TaskSpecRestartPolicy {
        condition: word(restart.condition),
        delay: restart.delay_ms.map(nanoseconds),
        max_attempts: Some(restart.max_attempts.unwrap_or_default().into()),
        window: restart.window_ms.map(nanoseconds),
    }
}

/// Returns the attributes that the placement's preferences name.
pub(super) fn spread_keys(placement: &TaskSpecPlacement) -> impl Iterator<Item = &str> {
    let preferences = placement.preferences.iter().flatten();
    preferences.filter_map(|preference| preference.spread.as_ref()?.spread_descriptor.as_deref())
}

fn read_placement(placement: &TaskSpecPlacement) -> Result<Placement> {
    let constraints = placement.constraints.iter().flatten();
    let constraints = constraints.map(|text| text.parse().map_err(ApiError::invalid));
    Ok(Placement {
        constraints: constraints.collect::<Result<_>>()?,
        // Swarm skips a preference with an unknown attribute too.
        spread: spread_keys(placement)
            .filter_map(|key| key.parse().ok())
            .collect(),
        max_replicas_per_node: positive("Placement.MaxReplicas", placement.max_replicas)?,
        ..Placement::default()
    })
}

pub(super) fn read_platforms(task: &TaskSpec) -> Vec<Platform> {
    let listed = task
        .placement
        .iter()
        .flat_map(|placement| &placement.platforms);
    let read = |platform: &models::Platform| Platform {
        os: platform.os.clone().unwrap_or_default(),
        arch: platform.architecture.clone().unwrap_or_default(),
    };
    listed.flatten().map(read).collect()
}

fn show_placement(placement: &Placement, platforms: &[Platform]) -> TaskSpecPlacement {
    let spread = placement
        .spread
        .iter()
        .map(|key| TaskSpecPlacementPreferences {
            spread: Some(TaskSpecPlacementSpread {
                spread_descriptor: Some(key.to_string()),
            }),
        });
    let platforms = platforms.iter().map(|platform| models::Platform {
        architecture: nonzero(platform.arch.clone()),
        os: nonzero(platform.os.clone()),
    });
    TaskSpecPlacement {
        constraints: nonzero(
            placement
                .constraints
                .iter()
                .map(ToString::to_string)
                .collect(),
        ),
        preferences: nonzero(spread.collect()),
        max_replicas: placement.max_replicas_per_node.map(i64::from),
        platforms: nonzero(platforms.collect()),
    }
}
