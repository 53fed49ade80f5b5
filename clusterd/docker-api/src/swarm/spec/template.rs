//! `TaskTemplate`: resources, restarts, placement, networks and logging.

use super::container;
use crate::protocol::{ApiError, Result};
use crate::swarm::fields::Fields;
use crate::swarm::object::{nanoseconds, without_empty};
use api::model::{
    LogSettings, Network, NetworkAttachment, NetworkId, NetworkMode, Placement, Resources,
    RestartPolicy, TaskTemplate,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Networks of the cluster.
pub(crate) type Networks = BTreeMap<NetworkId, Network>;

pub(super) fn read(fields: &mut Fields, networks: &Networks) -> Result<TaskTemplate> {
    fields.only("Runtime", "container")?;
    let (mut container, payloads) = fields.object("ContainerSpec", container::read)?;
    container.resources = fields.object("Resources", read_resources)?;
    container.logging = fields.object("LogDriver", read_logging)?;
    let mut template = TaskTemplate {
        container,
        payloads,
        restart: fields.object("RestartPolicy", read_restart)?,
        placement: fields.object("Placement", read_placement)?,
        force: fields.get::<u32>("ForceUpdate")?.into(),
        ..TaskTemplate::default()
    };
    read_networks(fields, networks, &mut template)?;
    Ok(template)
}

pub(crate) fn show(template: &TaskTemplate) -> Value {
    without_empty(json!({
        "ContainerSpec": container::show(&template.container, &template.payloads),
        "Resources": show_resources(&template.container.resources),
        "LogDriver": show_logging(&template.container.logging),
        "RestartPolicy": show_restart(&template.restart),
        "Placement": show_placement(&template.placement),
        "Networks": show_networks(template),
        "ForceUpdate": template.force,
        "Runtime": "container",
    }))
}

pub(super) fn read_networks(
    fields: &mut Fields,
    networks: &Networks,
    template: &mut TaskTemplate,
) -> Result<()> {
    fields.objects("Networks", |attachment| {
        let (target, aliases): (String, _) = (attachment.get("Target")?, attachment.get("Aliases")?);
        match (find_network(networks, &target), target.as_str()) {
            (Some(network), _) => template.networks.push(NetworkAttachment { network, aliases }),
            (None, "host") => template.network_mode = NetworkMode::Host,
            (None, "none") => template.network_mode = NetworkMode::None,
            (None, _) => {
                return Err(ApiError::not_found(format!(
                    "network {target} not found in the cluster, and services can't use a node's bridge networks; use `docker network create -d overlay`, or `driver: overlay` in a stack file"
                )));
            }
        }
        Ok(())
    })?;
    if !template.network_mode.is_default() && !template.networks.is_empty() {
        return Err(fields.invalid(
            "Networks",
            "host and none can't be combined with other networks",
        ));
    }
    Ok(())
}

/// Finds a network by name, id or unique prefix of its id.
fn find_network(networks: &Networks, text: &str) -> Option<NetworkId> {
    if let Some(network) = networks.values().find(|network| network.spec.name == text) {
        return Some(network.id);
    }
    let mut ids = networks
        .keys()
        .filter(|id| !text.is_empty() && id.to_string().starts_with(text));
    ids.next().copied().filter(|_| ids.next().is_none())
}

fn show_networks(template: &TaskTemplate) -> Value {
    let show = |on: &NetworkAttachment| {
        without_empty(json!({"Target": on.network, "Aliases": on.aliases}))
    };
    match template.network_mode {
        NetworkMode::Host => json!([{"Target": "host"}]),
        NetworkMode::None => json!([{"Target": "none"}]),
        _ => template.networks.iter().map(show).collect(),
    }
}

fn read_resources(fields: &mut Fields) -> Result<Resources> {
    let mut resources = Resources::default();
    fields.object("Limits", |limits| {
        resources.nano_cpus_max = limits.nonzero("NanoCPUs")?;
        resources.memory_bytes_max = limits.nonzero("MemoryBytes")?;
        // -1 means no limit.
        resources.pids_max = limits
            .nonzero::<i64>("Pids")?
            .and_then(|pids| pids.try_into().ok());
        Ok(())
    })?;
    fields.object("Reservations", |reserved| {
        resources.nano_cpus_reserved = reserved.nonzero("NanoCPUs")?;
        resources.memory_bytes_reserved = reserved.nonzero("MemoryBytes")?;
        Ok(())
    })?;
    Ok(resources)
}

fn show_resources(resources: &Resources) -> Value {
    json!({
        "Limits": without_empty(json!({
            "NanoCPUs": resources.nano_cpus_max,
            "MemoryBytes": resources.memory_bytes_max,
            "Pids": resources.pids_max,
        })),
        "Reservations": without_empty(json!({
            "NanoCPUs": resources.nano_cpus_reserved,
            "MemoryBytes": resources.memory_bytes_reserved,
        })),
    })
}

fn read_logging(fields: &mut Fields) -> Result<LogSettings> {
    let mut driver: String = fields.get("Name")?;
    if driver == "json-file" || driver == "local" {
        driver.clear();
    }
    Ok(LogSettings {
        driver,
        options: fields.get("Options")?,
    })
}

fn show_logging(logging: &LogSettings) -> Option<Value> {
    let name = if logging.driver.is_empty() {
        "json-file"
    } else {
        &logging.driver
    };
    (*logging != LogSettings::default()).then(|| json!({"Name": name, "Options": logging.options}))
}

fn read_restart(fields: &mut Fields) -> Result<RestartPolicy> {
    Ok(RestartPolicy {
        condition: fields.word("Condition")?,
        delay_ms: fields.duration_ms("Delay")?,
        max_attempts: fields.nonzero("MaxAttempts")?,
        window_ms: fields.nonzero_ms("Window")?,
    })
}

fn show_restart(restart: &RestartPolicy) -> Value {
    without_empty(json!({
        "Condition": restart.condition,
        "Delay": restart.delay_ms.map(nanoseconds),
        "MaxAttempts": restart.max_attempts.unwrap_or_default(),
        "Window": restart.window_ms.map(nanoseconds),
    }))
}

fn read_placement(fields: &mut Fields) -> Result<Placement> {
    // Not a setting of the user: clients copy the list from the image's manifest.
    fields.take("Platforms");
    let constraints: Vec<String> = fields.get("Constraints")?;
    let constraints = constraints
        .iter()
        .map(|text| text.parse().map_err(ApiError::invalid));
    Ok(Placement {
        constraints: constraints.collect::<Result<_>>()?,
        spread: fields.objects("Preferences", |preference| {
            let key: String = preference.object("Spread", |f| f.get("SpreadDescriptor"))?;
            key.parse()
                .map_err(|problem| preference.invalid("Spread", problem))
        })?,
        max_replicas_per_node: fields.nonzero("MaxReplicas")?,
        ignore_volumes: false,
    })
}

fn show_placement(placement: &Placement) -> Value {
    let spread = placement
        .spread
        .iter()
        .map(|key| json!({"Spread": {"SpreadDescriptor": key.to_string()}}));
    without_empty(json!({
        "Constraints": placement.constraints.iter().map(ToString::to_string).collect::<Value>(),
        "Preferences": spread.collect::<Value>(),
        "MaxReplicas": placement.max_replicas_per_node,
    }))
}
