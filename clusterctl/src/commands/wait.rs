//! Waits until services run or tasks are removed, and shows the progress.

mod findings;
mod monitor;
pub mod routes;
mod slots;
mod stall;

use super::rows::{ServiceRow, TaskRow, convert_rows};
use super::tasks::fetch;
use crate::client::Client;
use crate::exit::{Failure, Interrupted};
use crate::follow;
use crate::output::{few, plural};
use crate::progress::Progress;
use anyhow::{Result, bail};
use api::model::{Cure, TaskId};
use api::proto::{ListServicesRequest, ListStacksRequest, ListTasksRequest};
use monitor::Monitor;
use stall::StallDetector;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Default of `--timeout`.
const RUNNING_TIMEOUT: Duration = Duration::from_secs(300);
/// Longest time to wait until removed tasks have stopped.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for which a removal waits only for nodes that are down.
const RETURN_TIME: Duration = Duration::from_secs(5);
/// Longest time to wait for the removal of services after their release runs.
const LEAVING_TIMEOUT: Duration = Duration::from_secs(15);
/// Longest time to wait for the findings after a wait, which may have failed for lack of a leader.
const FINDINGS_TIMEOUT: Duration = Duration::from_secs(5);
/// Factor for the time that tasks must run without interruption if some have failed in the meantime.
const AFTER_FAILURE_FACTOR: u32 = 5;

/// The `--timeout` option.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct TimeoutArg {
    /// Longest time to wait for tasks [default: 300, or 30 if no node accepts the missing tasks, or theirs is down]
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u64>,
    /// Replaces the default of 300 s.
    #[arg(skip)]
    pub default: Option<Duration>,
}

/// Options of [`services_running`].
#[derive(Debug, Clone, Copy)]
pub struct WaitOptions<'a> {
    pub timeout: TimeoutArg,
    /// Time that the same tasks must run without interruption.
    pub stable_time: Duration,
    /// Also wait until surplus tasks have stopped.
    pub await_surplus: bool,
    /// Also wait until all jobs have completed.
    pub await_jobs: bool,
    /// Also wait until all tasks have the current configuration, and have been watched for failures.
    pub await_update: bool,
    /// Command that rolls the whole stack back, if it has a release that worked.
    pub stack_rollback: Option<&'a Cure>,
    /// Print errors only.
    pub is_quiet: bool,
    /// Sentence for errors about how to undo the change; may be empty.
    pub undo: &'a str,
}

/// Waits until services run the configured number of tasks. Leaves out scheduled jobs.
///
/// # Errors
/// After the timeout, with the services that miss tasks, and the reasons.
pub async fn services_running(
    client: &Client,
    filter: &ListServicesRequest,
    wait: WaitOptions<'_>,
) -> Result<()> {
    let mut monitor = Monitor::new(client, wait);
    let waited = until_running(client, filter, wait, &mut monitor).await;
    let failure = match &waited {
        Err(error) if error.is::<Interrupted>() => return waited,
        outcome => outcome.as_ref().err().map(ToString::to_string),
    };
    if failure.is_some() {
        monitor.show_log().await;
    }
    // Ends the spinner.
    drop(monitor);
    if !wait.is_quiet {
        // The outcome stands without these warnings.
        let shown = findings::show(client, filter, failure.as_deref());
        let _ = tokio::time::timeout(FINDINGS_TIMEOUT, shown).await;
    }
    waited
}

async fn until_running(
    client: &Client,
    filter: &ListServicesRequest,
    wait: WaitOptions<'_>,
    monitor: &mut Monitor<'_>,
) -> Result<()> {
    let begin = Instant::now();
    let timeout = wait.timeout.timeout.map(Duration::from_secs);
    let mut stall = StallDetector::default();
    let mut settled: Option<(Instant, BTreeSet<TaskId>)> = None;
    let patience = timeout.unwrap_or(follow::PATIENCE);
    // The monitor shows the progress.
    follow::until_with(Progress::quiet(), patience, "the change", async |_| {
        let reply = client.control().list_services(filter.clone()).await?;
        let mut services: Vec<ServiceRow> = convert_rows(reply.into_inner().services)?;
        services.retain(|row| row.service.spec.schedule.is_none());
        let poll = monitor.poll(&services).await?;
        if poll.waiting.is_empty() {
            // A task that fails shortly after each start also runs for a moment: wait longer after a failure.
            let stable_time = match monitor.has_failed() {
                true => wait.stable_time * AFTER_FAILURE_FACTOR,
                false => wait.stable_time,
            };
            let running = match stable_time.is_zero() {
                true => BTreeSet::new(),
                false => running_tasks(client, &services).await?,
            };
            let since = match settled.take() {
                Some((since, before)) if before == running => since,
                _ => Instant::now(),
            };
            if since.elapsed() >= stable_time && !poll.is_watched {
                return Ok(Some(()));
            }
            settled = Some((since, running));
        } else {
            settled = None;
        }
        let has_stalled = stall.observe(poll.slots(), Instant::now()) >= stall::TIMEOUT;
        let is_pointless = has_stalled && poll.stopping.is_empty() && timeout.is_none();
        if is_pointless
            || begin.elapsed() >= timeout.or(wait.timeout.default).unwrap_or(RUNNING_TIMEOUT)
        {
            return monitor.give_up(poll, begin.elapsed()).map(Some);
        }
        Ok(None)
    })
    .await
}

/// Returns the running tasks. Their ids show whether tasks were replaced: a service whose tasks keep restarting may
/// also reach its number of tasks at times.
async fn running_tasks(client: &Client, services: &[ServiceRow]) -> Result<BTreeSet<TaskId>> {
    let mut running = BTreeSet::new();
    for service in services {
        let service = Some(service.service.id.to_string());
        let request = ListTasksRequest {
            service,
            running_only: true,
            ..ListTasksRequest::default()
        };
        let tasks = fetch(client, request).await?;
        running.extend(
            tasks
                .iter()
                .filter(|t| t.task.is_ready())
                .map(|t| t.task.id),
        );
    }
    Ok(running)
}

/// Waits until the services that a release removes are gone, but not for long: the release may be watched for longer.
///
/// # Errors
/// After Ctrl-C, or if no manager answers.
pub async fn leaving_removed(client: &Client, filter: &ListServicesRequest) -> Result<()> {
    let end = Instant::now() + LEAVING_TIMEOUT;
    let filter = ListServicesRequest {
        with_leaving: true,
        ..filter.clone()
    };
    follow::until("the release", async |progress| {
        let rows = client
            .control()
            .list_services(filter.clone())
            .await?
            .into_inner()
            .services;
        let is_done = !rows.iter().any(|row| row.is_leaving) || Instant::now() >= end;
        if !is_done {
            progress.show("watching the new tasks before the removed services stop");
        }
        Ok(is_done.then_some(()))
    })
    .await
}

/// Waits until the services of a volume run again after its move or restore. `undo` is advice for the error.
///
/// # Errors
/// After the timeout.
pub async fn users_running(
    client: &Client,
    services: &[String],
    timeout: TimeoutArg,
    undo: &str,
) -> Result<()> {
    if services.is_empty() {
        return Ok(());
    }
    let filter = ListServicesRequest {
        services: services.to_vec(),
        stack: None,
        ..ListServicesRequest::default()
    };
    let wait = WaitOptions {
        timeout,
        stable_time: Duration::ZERO,
        await_surplus: false,
        await_jobs: false,
        await_update: false,
        stack_rollback: None,
        is_quiet: false,
        undo,
    };
    services_running(client, &filter, wait).await
}

/// Waits until all tasks of a drained node have been asked to stop. Those of a `start-first` service run until their
/// successors are ready.
///
/// # Errors
/// After the timeout, with the tasks that are left.
pub async fn node_vacated(client: &Client, node: &str, timeout: TimeoutArg) -> Result<()> {
    let (begin, limit) = (
        Instant::now(),
        timeout.timeout.map_or(RUNNING_TIMEOUT, Duration::from_secs),
    );
    follow::until("the drain", async |progress| {
        let request = ListTasksRequest {
            node: Some(node.to_owned()),
            running_only: true,
            ..ListTasksRequest::default()
        };
        let mut left = fetch(client, request).await?;
        let down = super::tasks::down_nodes(client).await?;
        left.retain(|row| {
            row.task.is_ready() && row.task.node.is_some_and(|node| !down.contains(&node))
        });
        let Some(first) = left.first() else {
            return Ok(Some(()));
        };
        let names = few(left.iter().map(|row| row.name.as_str()));
        if begin.elapsed() >= limit {
            bail!(
                "the node still runs {names}, whose successors are not ready after {} s; the drain continues: \
                 `clusterctl service ps {}` shows the reason",
                limit.as_secs(),
                first.task.service_name
            );
        }
        progress.show(&format!("waiting for the successors of {names}"));
        Ok(None)
    })
    .await
}

/// Waits until tasks and stacks are removed from the cluster.
///
/// # Errors
/// After the timeout, with the tasks that are left.
pub async fn tasks_removed(
    client: &Client,
    tasks: Vec<bytes::Bytes>,
    stacks: &[String],
) -> Result<()> {
    let (end, mut hopeless_since) = (Instant::now() + REMOVAL_TIMEOUT, None::<Instant>);
    follow::until("the removal", async |progress| {
        let left = match tasks.is_empty() {
            true => Vec::new(),
            false => {
                fetch(
                    client,
                    ListTasksRequest {
                        ids: tasks.clone(),
                        ..ListTasksRequest::default()
                    },
                )
                .await?
            }
        };
        let has_stack = match stacks {
            [] => false,
            _ => {
                let reply = client
                    .control()
                    .list_stacks(ListStacksRequest {})
                    .await?
                    .into_inner();
                reply
                    .stacks
                    .iter()
                    .filter_map(|row| row.stack.as_ref())
                    .any(|s| stacks.contains(&s.name))
            }
        };
        if left.is_empty() && !has_stack {
            return Ok(Some(()));
        }
        // Tasks that have stopped still wait for their removal from the cluster's state.
        let running = left.iter().filter(|r| !r.task.status.state.is_ended());
        match running.count() {
            0 if !left.is_empty() => progress.show("removing stopped tasks"),
            0 => progress.show("removing networks"),
            1 => progress.show("stopping: 1 task left"),
            count => progress.show(&format!("stopping: {count} tasks left")),
        }
let (down, count) = (super::tasks::down_nodes(client).await?, left.len());
        let is_on_down = |row: &TaskRow| row.task.node.is_some_and(|it| down.contains(&it));
        // A node whose daemon restarts is down for a moment.
        let is_hopeless = count > 0 && left.iter().all(is_on_down);
        hopeless_since = is_hopeless.then(|| hopeless_since.unwrap_or_else(Instant::now));
        if hopeless_since.is_some_and(|it| it.elapsed() >= RETURN_TIME) || Instant::now() >= end {
            let nodes = BTreeSet::from_iter(left.iter().map(|it| it.hostname.as_deref().unwrap_or("no node")));
            let (tasks, are) = (plural(count, "task", "tasks"), plural(nodes.len(), "is", "are"));
            let (names, nodes) = (few(left.iter().map(|it| it.name.as_str())), few(nodes));
            let facts = match is_hopeless {
                true => vec![
                    format!("the removal waits for {count} {tasks} on {nodes}, which {are} down"),
                    "all other tasks are gone. The removal ends by itself when each node is back or removed".into(),
                ],
                false => vec![format!("some tasks are not removed after {} s: {names} on {nodes}", REMOVAL_TIMEOUT.as_secs())],
            };
            bail!(Failure { facts, cure: Cure::new("to see what the nodes need", "clusterctl status") });
        }
        Ok(None)
    })
    .await
}
