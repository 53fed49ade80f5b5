//! Warnings about updates that don't advance. Their services may run all tasks, but can't replace one that ends.

use crate::client::Client;
use crate::commands::{service, tasks};
use anyhow::Result;
use api::model::{TaskState, UpdateState};
use api::proto::{ListServicesRequest, ListTasksRequest};

/// Maximum number of open updates that are examined.
const UPDATES_MAX: usize = 20;

/// Returns one warning for each update that is paused, or whose next task gets no node.
///
/// # Errors
/// If a request fails.
pub async fn warnings(client: &Client) -> Result<Vec<String>> {
    let rows = service::fetch(client, ListServicesRequest::default()).await?;
    let updates = rows
        .iter()
        .filter_map(|row| Some((&row.service, row.service.update.as_ref()?)));
    let open = updates
        .filter(|(_, update)| matches!(update.state, UpdateState::Updating | UpdateState::Paused));
    let mut warnings = Vec::new();
    for (service, update) in open.take(UPDATES_MAX) {
        let request = ListTasksRequest {
            service: Some(service.id.to_string()),
            running_only: true,
            ..ListTasksRequest::default()
        };
        let live = tasks::fetch(client, request).await?;
        let pending = live
            .iter()
            .find(|row| row.task.status.state == TaskState::Pending);
        let reason = match update.state {
            UpdateState::Paused => Some(&update.message),
            _ => pending.map(|row| &row.task.status.message),
        };
        let name = &service.spec.name;
        if let Some(reason) = reason.filter(|_| live.iter().any(|row| row.outdated == Some(true))) {
            warnings.push(format!(
                "the update of service {name} waits, and its earlier tasks are not restarted if they end: {reason}; correct the \
                 cause, or run `clusterctl service rollback {name}`"
            ));
        }
    }
    Ok(warnings)
}
