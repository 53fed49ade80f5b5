//! Replaces the placeholders in a service's settings, such as `{{.Task.Slot}}`, for one task.

use super::input::ContainerError;
use api::model::{ContainerSpec, MountSource, Task, generic_resource_env};
use api::template::{TemplateValues, expand, is_template};

/// Replaces the placeholders in environment variables, host names and mounts, and adds the variables of the task's
/// generic resources. `node` is this node's host name.
///
/// # Errors
/// When a placeholder is unknown.
pub(crate) fn replace_placeholders(
    spec: &mut ContainerSpec,
    task: &Task,
    node: &str,
) -> Result<(), ContainerError> {
    with_values(task, node, |values| replace_all(spec, &values))?;
    spec.env.extend(generic_resource_env(&task.resources));
    Ok(())
}

/// Calls a function with the values of the placeholders for a task. `node` is this node's host name.
pub(crate) fn with_values<T>(
    task: &Task,
    node: &str,
    call: impl FnOnce(TemplateValues<'_>) -> T,
) -> T {
    let (service_id, task_id, task_name) =
        (task.service.to_string(), task.id.to_string(), task.name());
    let node_id = task.node.map(|id| id.to_string()).unwrap_or_default();
    call(TemplateValues {
        service_id: &service_id,
        service_name: &task.service_name,
        task_id: &task_id,
        task_name: &task_name,
        task_slot: task.slot,
        node_id: &node_id,
        node_hostname: node,
        node_os: std::env::consts::OS,
        node_arch: std::env::consts::ARCH,
    })
}

fn replace_all(
    spec: &mut ContainerSpec,
    values: &TemplateValues<'_>,
) -> Result<(), ContainerError> {
    let replace = |setting: &'static str, text: &mut String| {
        if is_template(text) {
            *text = expand(text, values).map_err(|cause| ContainerError::Setting {
                setting,
                cause: format!("{text:?}: {cause}"),
                cure: "correct it and deploy again".into(),
            })?;
        }
        Ok::<(), ContainerError>(())
    };
    for entry in &mut spec.env {
        replace("environment", entry)?;
    }
    if let Some(name) = &mut spec.hostname {
        replace("hostname", name)?;
    }
    if let Some(name) = &mut spec.domainname {
        replace("domainname", name)?;
    }
    for mount in &mut spec.mounts {
        if let MountSource::Volume(source) | MountSource::Bind(source) = &mut mount.source {
            replace("volumes", source)?;
        }
        replace("volumes", &mut mount.target)?;
        let options = &mut mount.options;
        let values = options
            .driver_opts
            .values_mut()
            .chain(options.labels.values_mut());
        for value in values.chain(&mut options.subpath) {
            replace("volumes", value)?;
        }
    }
    Ok(())
}
