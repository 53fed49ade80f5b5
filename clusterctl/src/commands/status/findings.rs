//! The findings of a status, also from a leader whose release sends none.

use crate::client::Client;
use crate::commands::{service, tasks};
use anyhow::Result;
use api::findings::{of_earlier_release, of_update, sort};
use api::model::{Finding, FindingKind, Severity, Subject, Task};
use api::proto::{ClusterStatus, DaemonInfo, ListServicesRequest, ListTasksRequest};
use rpc::now;
use std::collections::BTreeSet;

/// Maximum number of open updates that are examined for a leader of an earlier release.
const UPDATES_MAX: usize = 20;

/// Returns the findings that the status contains, or else those that follow from its other fields.
///
/// # Errors
/// If a finding is invalid.
pub fn of_status(status: &ClusterStatus) -> Result<Vec<Finding>> {
    let Some(sent) = &status.findings else {
        return Ok(of_earlier_release(status, now()));
    };
    let findings = sent.findings.iter().cloned().map(Finding::try_from);
    Ok(findings.collect::<Result<_, _>>()?)
}

/// Returns the findings of the cluster and the warnings of this node's daemon, the gravest first.
///
/// # Errors
/// If a reply is invalid.
pub async fn all(
    client: &Client,
    info: &DaemonInfo,
    status: &ClusterStatus,
) -> Result<Vec<Finding>> {
    let mut found = of_status(status)?;
    if status.findings.is_none() {
        let updates = of_updates(client).await;
        found.extend(updates.unwrap_or_else(|error| {
            let cause = format!(
                "updates were not checked: {}",
                crate::exit::one_line(&error)
            );
            vec![Subject::cluster().not_checked(cause, "repeat this command on a manager")]
        }));
    }
    let this_node = Subject::node(api::convert::node_id(&info.node_id)?, &info.hostname);
    found.extend(
        info.remarks()
            .iter()
            .map(|it| this_node.finding_of(Severity::Warning, FindingKind::Daemon, it, "")),
    );
    sort(&mut found);
    Ok(found)
}

/// Applies the leader's rule for updates to the lists of services and tasks.
async fn of_updates(client: &Client) -> Result<Vec<Finding>> {
    let rows = service::fetch(client, ListServicesRequest::default()).await?;
    let (mut found, mut examined) = (Vec::new(), 0);
    for service in rows.iter().map(|row| &row.service) {
        let state = service.update.as_ref().map(|update| update.state);
        let mut live = Vec::new();
        if state.is_some_and(|state| !state.has_ended()) && examined < UPDATES_MAX {
            examined += 1;
            let request = ListTasksRequest {
                service: Some(service.id.to_string()),
                running_only: true,
                ..ListTasksRequest::default()
            };
            live = tasks::fetch(client, request).await?;
        }
        let outdated = live.iter().filter(|row| row.outdated == Some(true));
        let outdated = BTreeSet::from_iter(outdated.map(|row| row.task.id));
        let tasks: Vec<&Task> = live.iter().map(|row| &row.task).collect();
        found.extend(of_update(
            service,
            &tasks,
            |task| outdated.contains(&task.id),
            false,
            now(),
        ));
    }
    Ok(found)
}
