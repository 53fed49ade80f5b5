//! Stops services lastingly and starts them again, for `stop`, `start`, `stack stop` and `stack start`.

use super::rows::ServiceRow;
use super::wait::{Goal, TimeoutArg, Wait};
use super::{level, service, tasks};
use crate::client::Client;
use crate::consent;
use crate::output::few;
use crate::{follow, screen};
use anyhow::{Result, bail};
use api::model::{Feature, STOP_GRACE_MS, ServiceStop};
use api::proto::{
    ListServicesRequest, ListTasksRequest, StartServicesRequest, StopServicesRequest,
};
use api::{message, warning};
use std::time::{Duration, Instant};

/// Time that a stop may take beyond the grace periods of its services.
const STOP_MARGIN: Duration = Duration::from_secs(120);

/// The services that a command stops or starts.
#[derive(Default)]
pub struct Selection {
    /// Names of services or of their containers.
    pub services: Vec<String>,
    /// Selects all services of this stack.
    pub stack: Option<String>,
}

/// Stops services, and waits until their containers have ended.
pub async fn stop(client: &Client, selection: Selection, stop: &ServiceStop) -> Result<()> {
    level::require(client, Feature::STOPPED_SERVICES).await?;
    let request = StopServicesRequest {
        services: selection.services,
        stack: selection.stack,
        stop: Some(stop.into()),
    };
    let names = client
        .control()
        .stop_services(request)
        .await?
        .into_inner()
        .services;
    let begun = Instant::now();
    follow::until("the stop", async |progress| {
        let rows = fetch(client, &names).await?;
        let running: Vec<&str> = rows
            .iter()
            .filter(|row| {
                row.progress
                    .as_ref()
                    .is_some_and(|progress| progress.surplus > 0)
            })
            .map(|row| row.service.spec.name.as_str())
            .collect();
        let Some(first) = running.first() else {
            return Ok(Some(()));
        };
        let shown = few(running.iter().copied());
        if begun.elapsed() >= time_limit(&rows, stop) {
            bail!(message!(
                "containers of {shown} still run after {} s", begun.elapsed().as_secs();
                "the stop continues: {command} shows the reason" => service_ps(first)
            ));
        }
        progress.show(&format!("stopping {shown}"));
        Ok(None)
    })
    .await?;
    warn_about_down_nodes(client, &names).await
}

/// Returns the longest time that a stop may take. Each service may have to wait for all others.
fn time_limit(rows: &[ServiceRow], stop: &ServiceStop) -> Duration {
    let graces = rows.iter().map(|row| {
        let own = row.service.spec.template.container.stop_grace_ms;
        stop.grace_ms
            .map(u64::from)
            .or(own)
            .unwrap_or(STOP_GRACE_MS)
    });
    Duration::from_millis(graces.fold(0, u64::saturating_add)).saturating_add(STOP_MARGIN)
}

async fn warn_about_down_nodes(client: &Client, services: &[String]) -> Result<()> {
    for node in tasks::down_nodes(client).await? {
        let request = ListTasksRequest {
            node: Some(node.to_string()),
            ..ListTasksRequest::default()
        };
        for row in tasks::fetch(client, request).await? {
            let is_selected = services.iter().any(|name| **name == *row.task.service_name);
            if is_selected && !row.task.status.state.is_ended() {
                screen::remark(warning!(
                    "{} may still run: its node {} is down, and stops it when it is back",
                    row.name,
                    row.hostname.unwrap_or_default()
                ));
            }
        }
    }
    Ok(())
}

/// Starts stopped services, and waits until their tasks are ready.
pub async fn start(client: &Client, selection: Selection, timeout: TimeoutArg) -> Result<()> {
    level::require(client, Feature::STOPPED_SERVICES).await?;
    let is_whole_stack = selection.stack.is_some();
    let request = StartServicesRequest {
        services: selection.services,
        stack: selection.stack,
    };
    let names = consent::ask(async || client.control().start_services(request.clone()).await)
        .await?
        .into_inner()
        .services;
    if names.is_empty() {
        return Ok(());
    }
    if !is_whole_stack {
        let all = service::fetch(client, ListServicesRequest::default()).await?;
        for row in all
            .iter()
            .filter(|row| names.contains(&row.service.spec.name))
        {
            explain_start(row, &all);
        }
    }
    let wait = Wait::for_services(names, Goal::Running, timeout);
    wait.run(client).await?;
    service::schedule::print_next_runs(client, &wait.filter).await
}

/// Prints the reasons for which a started service gets no task, or may not work.
fn explain_start(row: &ServiceRow, all: &[ServiceRow]) {
    let spec = &row.service.spec;
    let name = &spec.name;
    if spec.mode.replicas() == Some(0) {
        screen::remark(
            warning!("service {name} is scaled to 0"; "give it a replica with {command}" => service_scale(name, 1)),
        );
    } else if spec.schedule.is_none() && row.completed > 0 && row.completed >= row.wanted {
        screen::remark(
            message!("service {name} has completed"; "{command} runs it again" => service_restart(name)),
        );
    }
    for other in all.iter().map(|row| &row.service) {
        let is_needed = spec
            .depends_on
            .iter()
            .any(|on| on.service == other.spec.name);
        if is_needed && other.is_stopped() && !other.spec.job {
            screen::remark(warning!(
                "service {name} depends on {}, which is stopped", other.spec.name;
                "start that with {command}" => container_start(&other.spec.name)
            ));
        }
    }
}

async fn fetch(client: &Client, names: &[String]) -> Result<Vec<ServiceRow>> {
    // An empty list would select all services.
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let request = ListServicesRequest {
        services: names.to_vec(),
        with_progress: true,
        ..ListServicesRequest::default()
    };
    service::fetch(client, request).await
}
