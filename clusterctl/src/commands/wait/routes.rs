//! Waits until the tasks of services accept connections on the ports of their routes.

use super::WaitOptions;
use crate::client::Client;
use crate::commands::rows::{ServiceRow, convert_rows};
use crate::exit::Failure;
use crate::follow;
use crate::output::{few, join, plural};
use crate::progress::Progress;
use anyhow::{Result, bail};
use api::model::Cure;
use api::model::START_TIME_MS;
use api::proto::{ListRoutesRequest, ListServicesRequest, RouteRow};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Time after which the reason for the wait is shown. Most programs listen sooner.
const PATIENCE: Duration = Duration::from_secs(2);

/// A route that doesn't answer yet.
struct Obstacle {
    cause: String,
    /// Advice without a command; may be empty.
    cure: String,
    service: String,
    /// Time that the task has had to open its port.
    age: Duration,
}

/// Waits until each ready task of the services accepts connections on the ports of their routes. Tasks that can't be tried,
/// such as those on nodes of an earlier release, give a warning.
///
/// # Errors
/// If a task still refuses them after the timeout, or a minute by default, which counts from its start.
pub async fn answer(
    client: &Client,
    filter: &ListServicesRequest,
    wait: WaitOptions<'_>,
) -> Result<()> {
    let reply = client.control().list_services(filter.clone()).await?;
    let services: Vec<ServiceRow> = convert_rows(reply.into_inner().services)?;
    let specs = services.into_iter().map(|row| row.service.spec);
    let routed = specs.filter(|spec| spec.routes.iter().any(|route| route.redirect.is_none()));
    let request = ListRoutesRequest {
        try_services: routed.map(|spec| spec.name).collect(),
        ..ListRoutesRequest::default()
    };
    if request.try_services.is_empty() {
        return Ok(());
    }
    let limit = wait
        .timeout
        .timeout
        .map_or(Duration::from_millis(START_TIME_MS), Duration::from_secs);
    let begin = Instant::now();
    let progress = match wait.is_quiet {
        true => Progress::quiet(),
        false => Progress::start(),
    };
    follow::until_with(progress, limit, "the change", async |progress| {
        let rows = client
            .control()
            .list_routes(request.clone())
            .await?
            .into_inner()
            .routes;
        let obstacles = rows
            .iter()
            .filter_map(|row| Some((&row.url, obstacle(row)?)));
        let (urls, obstacles): (Vec<_>, Vec<_>) = obstacles.unzip();
        let Some((
            url,
            Obstacle {
                cause,
                cure,
                age,
                service,
            },
        )) = urls.iter().zip(obstacles).max_by_key(|(_, it)| it.age)
        else {
            for reason in untried(&rows) {
                progress.print(&format!(
                    "warning: not all ports of the routes were tried: {reason}"
                ));
            }
            return Ok(Some(()));
        };
        if begin.elapsed().max(age) >= limit {
            let others = few(urls
                .iter()
                .filter(|other| *other != url)
                .map(|other| other.as_str()));
            let others = match others.is_empty() {
                true => others,
                false => format!(" (nor {} {others})", plural(urls.len() - 1, "does", "do")),
            };
            let mut facts = vec![format!("route {url} doesn't answer{others}: {cause}"), cure];
            facts.retain(|it| !it.is_empty());
            let logs = Cure::new(
                "to read its output",
                format!("clusterctl service logs {service}"),
            );
            bail!(Failure {
                facts,
                cure: wait.stack_rollback.cloned().unwrap_or(logs)
            });
        }
        if begin.elapsed() >= PATIENCE {
            progress.show(&format!("waiting for route {url}: {cause}"));
        }
        Ok(None)
    })
    .await
}

fn obstacle(row: &RouteRow) -> Option<Obstacle> {
    let (trial, service) = (row.trial.as_ref()?, row.service.clone());
    let Some(closed) = &trial.closed else {
        // A program may end before it listens.
        return (row.ready_tasks == 0 && row.wanted_tasks > 0).then(|| Obstacle {
            cause: format!("service {service} has no ready task"),
            cure: String::new(),
            service,
            age: Duration::ZERO,
        });
    };
    let (task, port, open) = (&trial.task, closed.port, &closed.open_ports);
    let (cause, cure) = if closed.has_other_address {
        (
            format!(
                "task {task} listens on port {port}, but not at its IPv4 address in the network"
            ),
            "let the program listen at 0.0.0.0, rather than at an address such as 127.0.0.1"
                .to_owned(),
        )
    } else if open.is_empty() {
        (
            format!("task {task} listens neither on port {port} nor on another"),
            "if the program needs more time, give it a health check, or use --timeout".to_owned(),
        )
    } else {
        (
            format!(
                "task {task} listens on {} {}, not on {port}",
                plural(open.len(), "port", "ports"),
                join(open)
            ),
            "correct the port of the route".to_owned(),
        )
    };
    let age = Duration::from_millis(trial.ready_ms);
    Some(Obstacle {
        cause,
        cure,
        age,
        service,
    })
}

/// Returns the reasons for which tasks were not tried.
fn untried(rows: &[RouteRow]) -> BTreeSet<&str> {
    if rows.iter().all(|row| row.trial.is_none()) {
        return ["the leader runs an earlier release"].into();
    }
    let reasons = rows
        .iter()
        .filter_map(|row| Some(row.trial.as_ref()?.untried.as_str()));
    reasons.filter(|reason| !reason.is_empty()).collect()
}
