//! Updates of a spec that keep the settings which Docker's spec lacks.
//!
//! A client reads a spec, changes it and posts all of it. Only the difference between the posted spec and the one that
//! the client could read is applied to the stored spec. The merge works on the JSON form of the model, so it also covers
//! settings that are added later.

use super::mounts::TMPFS_FLAGS;
use super::service::{read, show};
use crate::protocol::{ApiError, Result};
use api::model::{CHOSEN_PORTS, ContainerSpec, IngressPort, MountSource, ServiceSpec};
use serde_json::Value;

/// Lists whose order has no meaning. The docker command sorts them in each update.
const UNORDERED: &[&str] = &[
    "cap_add",
    "cap_drop",
    "constraints",
    "ingress_ports",
    "mounts",
    "networks",
    "ports",
    "ulimits",
];

/// Returns the same spec for all that differ only in the order of the [`UNORDERED`] lists, or by the default tag.
pub(super) fn canonical(mut spec: ServiceSpec) -> ServiceSpec {
    spec.ingress_ports.sort_unstable();
    spec.ports.sort_unstable();
    let template = &mut spec.template;
    template.networks.sort_by_key(|on| on.network);
    template
        .placement
        .constraints
        .sort_by_cached_key(ToString::to_string);
    let container = &mut template.container;
    container.cap_add.sort_unstable();
    container.cap_drop.sort_unstable();
    container.mounts.sort_by(|a, b| a.target.cmp(&b.target));
    container.ulimits.sort_by(|a, b| a.name.cmp(&b.name));
    if let Some(name) = container.image.strip_suffix(":latest") {
        container.image.truncate(name.len());
    }
    spec
}

/// Gives each port that `posted` leaves open the number that the cluster has chosen for it.
pub(super) fn keep_chosen_ports(posted: &mut ServiceSpec, stored: &ServiceSpec) {
    let ports = &mut posted.ingress_ports;
    for old in stored
        .ingress_ports
        .iter()
        .filter(|old| CHOSEN_PORTS.contains(&old.published))
    {
        let is_taken =
            |port: &IngressPort| (port.protocol, port.published) == (old.protocol, old.published);
        let is_open = |port: &&mut IngressPort| {
            (port.protocol, port.published, port.target) == (old.protocol, 0, old.target)
        };
        if !ports.iter().any(is_taken)
            && let Some(open) = ports.iter_mut().find(is_open)
        {
            open.published = old.published;
        }
    }
}

/// Returns the spec after an update. `version` is the client's version of the API.
pub(super) fn updated(
    stored: &ServiceSpec,
    mut posted: ServiceSpec,
    version: u32,
) -> Result<ServiceSpec> {
    let name = &stored.name;
    if posted.name != *name {
        return Err(ApiError::invalid(format!(
            "renaming services is not supported: service {name} can't be renamed; create another one"
        )));
    }
    if (posted.mode.as_str(), posted.job) != (stored.mode.as_str(), stored.job) {
        return Err(ApiError::invalid(format!(
            "service mode change is not allowed: the mode of service {name} can't be changed; remove the service first"
        )));
    }
    keep_chosen_ports(&mut posted, stored);
    // Clients add the default tag to each update, also when they only scale.
    let image = &mut posted.template.container.image;
    if image.strip_suffix(":latest") == Some(stored.template.container.image.as_str()) {
        image.clone_from(&stored.template.container.image);
    }
    let mut visible = read(show(stored))?;
    restore_newer(
        &mut posted.template.container,
        &visible.template.container,
        version,
    );
    // `read` sorts these, so they can't be matched with the stored ones by position.
    let payloads = std::mem::take(&mut posted.template.payloads);
    let are_payloads_same = payloads == std::mem::take(&mut visible.template.payloads);

    let json = |spec: &ServiceSpec| serde_json::to_value(spec).map_err(ApiError::internal);
    let merged = merge("", &json(stored)?, &json(&visible)?, &json(&posted)?);
    let mut spec: ServiceSpec = serde_json::from_value(merged).map_err(ApiError::internal)?;
    if !are_payloads_same {
        spec.template.payloads = payloads;
    }
    Ok(spec)
}

/// Restores the fields that a client may have dropped because they are newer than its version of the API.
fn restore_newer(posted: &mut ContainerSpec, visible: &ContainerSpec, version: u32) {
    if version < 46 {
        posted.oom_score_adj = posted.oom_score_adj.or(visible.oom_score_adj);
    }
    if version < 44 {
        let selinux = std::mem::take(&mut posted.security.selinux);
        posted.security = visible.security.clone();
        posted.security.selinux = selinux;
        if let (Some(check), Some(old)) = (&mut posted.healthcheck, &visible.healthcheck) {
            check.start_interval_ms = check.start_interval_ms.or(old.start_interval_ms);
        }
    }
    for mount in &mut posted.mounts {
        let is_same = |a: &MountSource, b: &MountSource| {
            a == b || matches!((a, b), (MountSource::Tmpfs(_), MountSource::Tmpfs(_)))
        };
        let old = visible
            .mounts
            .iter()
            .find(|old| old.target == mount.target && is_same(&old.source, &mount.source));
        let Some(old) = old else { continue };
        if version < 45 && mount.options.subpath.is_none() {
            mount.options.subpath.clone_from(&old.options.subpath);
        }
        if let (..46, MountSource::Tmpfs(flags), MountSource::Tmpfs(before)) =
            (version, &mut mount.source, &old.source)
        {
            let is_dropped =
                |flag: &&String| TMPFS_FLAGS.contains(&flag.as_str()) && !flags.contains(flag);
            let dropped: Vec<String> = before.iter().filter(is_dropped).cloned().collect();
            flags.extend(dropped);
        }
        mount.options.create_source |= version < 42 && old.options.create_source;
    }
}

/// Applies the difference between `visible` and `posted` to `stored`. All three are values of the field `key`.
fn merge(key: &str, stored: &Value, visible: &Value, posted: &Value) -> Value {
    match (stored, visible, posted) {
        _ if visible == posted => stored.clone(),
        (Value::Object(old), Value::Object(_), Value::Object(new)) => {
            let added = new.keys().filter(|key| !old.contains_key(*key));
            let fields = old.keys().chain(added).map(|key| {
                (
                    key.clone(),
                    merge(key, &stored[key], &visible[key], &posted[key]),
                )
            });
            fields.filter(|(_, value)| !value.is_null()).collect()
        }
        (Value::Array(old), Value::Array(shown), Value::Array(new)) if old.len() == shown.len() => {
            let is_reordered =
                new.len() == shown.len() && shown.iter().all(|item| new.contains(item));
            if is_reordered && UNORDERED.contains(&key) {
                return stored.clone();
            }
            let original = |item| {
                shown
                    .iter()
                    .position(|own| own == item)
                    .map_or(item, |index| &old[index])
            };
            new.iter().map(original).cloned().collect()
        }
        _ => posted.clone(),
    }
}
