//! Warns about settings that are valid, and have another effect here than under Docker Compose.

use crate::field::{Field, Report};
use api::model::{ContainerSpec, NetworkMode, ServiceSpec};

/// Reports the warnings of a service.
pub(super) fn warn(keys: &[Field<'_>], spec: &ServiceSpec, report: &mut Report<'_>) {
    if spec.template.network_mode != NetworkMode::Host
        && let Some(key) = keys.iter().find(|key| key.key == "volumes")
        && let Some(text) = data_by_host_name(&spec.template.container)
    {
        report.warn(key, text);
    }
}

/// Returns a warning for RabbitMQ without a fixed name. It would not find its queues after a restart.
fn data_by_host_name(container: &ContainerSpec) -> Option<String> {
    let mut mounts = container.mounts.iter();
    let has_data = mounts.any(|mount| mount.target.starts_with("/var/lib/rabbitmq"));
    let mut variables = container.env.iter();
    let has_name = container.hostname.is_some()
        || variables.any(|entry| entry.starts_with("RABBITMQ_NODENAME="));
    (has_data && !has_name).then(|| {
        "RabbitMQ finds its data by the host name, which changes at each restart here; set hostname".to_owned()
    })
}
