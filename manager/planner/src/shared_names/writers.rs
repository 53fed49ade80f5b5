//! Volumes and folders that several stacks write, as when one file is deployed under two names. Pure.

use crate::lookup;
use api::model::{Message, MountSource, ServiceSpec, data_title};
use api::state::State;
use api::template::is_template;
use api::warning;

/// Returns the names of the volumes and the paths of the folders that a service may write.
pub fn written(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let mounts = spec.template.container.mounts.iter();
    mounts
        .filter(|mount| mount.is_writable_data())
        .filter_map(|mount| match &mount.source {
            MountSource::Volume(name) | MountSource::Bind(name) if !is_template(name) => {
                Some(name.as_str())
            }
            _ => None,
        })
}

/// Warns of data that a service's stack begins to write, although another stack does so already.
pub(super) fn warnings(before: &State, spec: &ServiceSpec) -> Vec<Message> {
    let mut warnings = Vec::new();
    if spec.stack.is_none() {
        return warnings;
    }
    for data in written(spec) {
        let writers: Vec<&ServiceSpec> = lookup::services(before)
            .map(|service| &service.spec)
            .filter(|other| written(other).any(|name| name == data))
            .collect();
        if writers.iter().any(|writer| writer.stack == spec.stack) {
            continue;
        }
        if let Some(stack) = writers.iter().find_map(|writer| writer.stack.as_deref()) {
            warnings.push(warning!(
                "service {} can write to {}, which stack {stack} uses too", spec.name, data_title(data);
                "if the stacks need separate data, give it another name or path"
            ));
        }
    }
    warnings
}
