//! Adoption of containers that an earlier clusterd has started.

use super::assigned_task::AssignedTask;
use super::health::HealthProbe;
use super::saved_end::save_end;
use super::task_state::{End, Exit, InitialState};
use crate::container;
use crate::node_context::NodeContext;
use crate::overlay_view;
use api::model::{NetworkMode, Timestamp};

/// Label of a container with its health check as JSON, because the check may come from the image.
pub(super) const HEALTH_LABEL: &str = "health";

fn health_of(found: &runtime::ContainerState) -> Option<HealthProbe> {
    let text = found.labels.get(HEALTH_LABEL)?;
    serde_json::from_str(text).ok()
}

/// Connects an existing container to this daemon's networking, and returns the state from which its driver continues.
pub(super) async fn adopt(
    node: &NodeContext,
    assigned: &AssignedTask,
    found: &runtime::ContainerState,
) -> InitialState {
    if let Some(exit) = &found.exit {
        let exit = Exit::new(exit, assigned.memory_bytes_max());
        save_end(node, assigned.task.id, &End::Exited(exit.clone()));
        return InitialState::Exited(exit);
    }
    let has_own_network = matches!(
        assigned.template.network_mode,
        NetworkMode::Networks | NetworkMode::None
    );
    let adopted = async {
        if !has_own_network {
            return Ok(());
        }
        let held = node.runtime.held_fds(&found.id).await?;
        let mut template = assigned.template.clone();
        container::replace_placeholders(&mut template.container, &assigned.task, &node.hostname)?;
        let network = overlay_view::task_network(&assigned.task, &template, &node.hostname)?;
        let attached = node.overlay.adopt(network, held).await?;
        assigned.link_addr.set(attached.gateway_addr);
        anyhow::Ok(())
    };
    if let Err(error) = adopted.await {
        // The container runs on, perhaps without DNS. The overlay's reconciler repairs as much as possible.
        tracing::error!(task = %assigned.task.id, "can't take over the container's network: {error:#}");
    }
    if let (Some(pid), Some(at_ms)) = (found.pid, found.started_at_ms) {
        assigned.announce(node, runtime::Started { pid, at_ms });
    }
    match found.pid.and_then(|pid| u32::try_from(pid).ok()) {
        Some(pid) => InitialState::Running {
            pid,
            since: Timestamp(found.started_at_ms.unwrap_or_default()),
            health: health_of(found),
        },
        None => InitialState::Lost,
    }
}

/// Passes the volumes without a name that an earlier release has given to a task on to its slot.
pub(super) fn adopt_volumes(node: &NodeContext, assigned: &AssignedTask) {
    let dir = node.task_dir(assigned.task.id);
    if !dir.volumes().exists() {
        return;
    }
    let adopt = || -> anyhow::Result<()> {
        let image = node
            .images
            .store()
            .get(std::fs::read_to_string(dir.image_id())?.trim())?;
        let mut spec = assigned.template.container.clone();
        crate::container::replace_placeholders(&mut spec, &assigned.task, &node.hostname)?;
        Ok(node
            .slot_dir(&assigned.task)
            .adopt(&dir, &spec.mounts, &image.config.volumes)?)
    };
    if let Err(error) = adopt() {
        tracing::warn!(task = %assigned.task.name(), %error, "the task's volumes without a name will be removed with it");
    }
}
