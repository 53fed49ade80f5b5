//! Validation of task templates.

use super::{Problems, aliases, bounded, container, payloads, service_name};
use api::model::{LEASE_MIN_MS, NetworkMode, TaskTemplate};
use std::collections::BTreeSet;

/// Maximum number of attributes that tasks are spread over.
const SPREAD_MAX: usize = 16;

/// Checks the template of a service's tasks.
pub(super) fn template(what: &str, template: &TaskTemplate, problems: &mut Problems) {
    let stop_after_ms = template.disconnect.stop_after_ms;
    if let Some(ms) = stop_after_ms.filter(|ms| *ms < LEASE_MIN_MS) {
        problems.push(format!(
            "{what}: disconnect.stop_after is {ms} ms, the minimum is {LEASE_MIN_MS} ms"
        ));
    }
    container::container(what, &template.container, problems);
    let placement = &template.placement;
    bounded(what, "constraints", placement.constraints.len(), problems);
    if placement.spread.len() > SPREAD_MAX {
        problems.push(format!(
            "{what}: {} placement preferences are too many, the limit is {SPREAD_MAX}",
            placement.spread.len()
        ));
    }
    let files = template.payloads.iter().map(|reference| &reference.file);
    payloads::files(what, files, &template.container, problems);
    if let Some(host) = template.host_service() {
        service_name(&format!("{what} uses a namespace of"), host, problems);
        if template.host_services().any(|other| other != host) {
            problems.push(format!(
                "{what}: network_mode, pid and ipc name different services, which may run on different nodes; name the same one"
            ));
        }
    }
    if template.network_mode != NetworkMode::Networks && !template.networks.is_empty() {
        problems.push(format!(
            "{what}: it has no network interfaces of its own, so it can't join networks; remove its networks or its network mode"
        ));
    }
    bounded(what, "networks", template.networks.len(), problems);
    let mut seen = BTreeSet::new();
    for attachment in &template.networks {
        if !seen.insert(attachment.network) {
            problems.push(format!(
                "{what}: network {} is listed twice",
                attachment.network
            ));
        }
        aliases(what, &attachment.aliases, problems);
    }
}
