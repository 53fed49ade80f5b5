//! Host name of containers.

use super::input::ContainerError;
use api::model::{ContainerSpec, NetworkMode, Task, TaskId, TaskTemplate};

/// Maximum length of a host name in bytes, the limit of the kernel.
const LENGTH_MAX: usize = 64;

/// Returns the host name of a task's container: the service's, or else the first 12 characters of the container's id,
/// like Docker's. A container that uses the node's network or host name has the node's.
pub(crate) fn hostname(task: &Task, template: &TaskTemplate, node: &str) -> String {
    let uses_nodes =
        template.network_mode == NetworkMode::Host || template.container.host_namespaces.uts;
    match &template.container.hostname {
        Some(name) if !name.is_empty() => name.clone(),
        _ if uses_nodes => node.to_owned(),
        _ => short_id(task.id),
    }
}

/// Returns the first 12 characters of the id of a task's container.
pub(crate) fn short_id(task: TaskId) -> String {
    task.container_id().chars().take(12).collect()
}

/// Checks the names of a container, after their placeholders were replaced.
///
/// # Errors
/// When a name is invalid, or the container can't have one of its own.
pub(super) fn check(spec: &ContainerSpec) -> Result<(), ContainerError> {
    let names = [
        ("hostname", &spec.hostname),
        ("domainname", &spec.domainname),
    ];
    for (setting, name) in names {
        let Some(name) = name.as_deref().filter(|name| !name.is_empty()) else {
            continue;
        };
        let refuse = |cause: String, cure: &str| {
            Err(ContainerError::Setting {
                setting,
                cause,
                cure: cure.into(),
            })
        };
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.len() > LENGTH_MAX {
            let cause = format!("{name:?} is longer than {LENGTH_MAX} bytes");
            return refuse(cause, "choose a shorter one");
        }
        if !name.bytes().all(is_valid) || name.starts_with('-') {
            let cause = format!("{name:?} is not a host name");
            return refuse(cause, "use letters, digits, `-` and `.`");
        }
        if spec.host_namespaces.uts {
            let cause = "the container uses the node's host name".to_owned();
            return refuse(cause, "remove it, or remove `uts: host`");
        }
    }
    Ok(())
}
