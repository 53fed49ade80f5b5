//! Volumes and folders that a service writes. Pure.

use api::model::{MountSource, ServiceSpec};
use api::template::is_template;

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
