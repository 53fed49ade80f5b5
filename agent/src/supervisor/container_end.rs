//! Waits for the end of a task's container, and finds its reason.

use super::assigned_task::AssignedTask;
use super::task_network::{OWNER_LABEL, shared_namespace};
use super::task_state::Exit;
use crate::node_context::NodeContext;
use api::model::Reason;
use std::time::Duration;

/// Waits until the task's container has ended. A container that joins a namespace of another one is stopped when the other
/// one ends, because the namespace ends with it. The restart then joins the new one.
pub(super) async fn wait(node: &NodeContext, assigned: &AssignedTask) -> Exit {
    let id = assigned.task.id.to_string();
    let ended = node.runtime.wait(&id);
    tokio::pin!(ended);
    let mut lost_owner = false;
    let status = tokio::select! {
        status = &mut ended => status,
        () = owner_ended(node, assigned, &id) => {
            lost_owner = true;
            let grace = Duration::from_millis(assigned.stop_grace_ms());
            if let Err(error) = node.runtime.stop(&id, None, grace).await {
                tracing::warn!(task = %id, %error, "can't stop a container that has lost a shared namespace");
            }
            ended.await
        }
    };
    let is_restart = node.observer.is_restart(assigned.task.id);
    node.observer
        .ended(assigned.task.id, status.as_ref().ok().cloned());
    let stopped = |status: runtime::ExitStatus, message| Exit {
        // A container that ends with 0 after the stop signal has not completed its work.
        code: if status.code == 0 { 143 } else { status.code },
        message,
    };
    match status {
        Ok(status) if lost_owner => {
            let (_, shared) = shared_namespace(&assigned.template);
            stopped(
                status,
                format!("stopped: the task whose {shared} it used has ended"),
            )
        }
        Ok(status) if is_restart => stopped(status, Reason::RestartedByUser.to_string()),
        Ok(status) => Exit::new(&status, assigned.memory_bytes_max()),
        Err(error) => Exit {
            code: 128,
            message: error.to_string(),
        },
    }
}

/// Returns when the container has ended whose namespaces this one has joined. Never returns if there is none.
async fn owner_ended(node: &NodeContext, assigned: &AssignedTask, id: &str) {
    if assigned.template.host_service().is_some()
        && let Ok(containers) = node.runtime.list().await
        && let Some(own) = containers.iter().find(|container| container.id == id)
        && let Some(owner) = own.labels.get(OWNER_LABEL)
    {
        // An error means that the container doesn't exist any more.
        let _ = node.runtime.wait(owner).await;
        return;
    }
    std::future::pending().await
}
