//! Waits until services run or tasks are removed, and shows the progress.

mod findings;
mod screen;
mod services;
mod starts;
mod traces;

pub use services::{Goal, Wait};

use super::rows::TaskRow;
use super::tasks::fetch;
use crate::client::Client;
use crate::exit::Failure;
use crate::follow;
use crate::output::{few, plural};
use anyhow::{Result, bail};
use api::message;
use api::model::{Command, Cure};
use api::proto::{ListStacksRequest, ListTasksRequest};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Default of `--timeout`.
const RUNNING_TIMEOUT: Duration = Duration::from_secs(300);
/// Longest time to wait until removed tasks have stopped.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for which a removal waits only for nodes that are down.
const RETURN_TIME: Duration = Duration::from_secs(5);

/// The `--timeout` option.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct TimeoutArg {
    /// Longest time to wait for tasks, such as 90 or 5m [default: 300, or until the cluster reports a failure]
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    timeout: Option<u64>,
    /// Replaces the default of 300 s.
    #[arg(skip)]
    pub default: Option<Duration>,
}

fn seconds(text: &str) -> Result<u64, &'static str> {
    let of_duration = api::syntax::duration::millis(text).map(|ms| ms.div_ceil(1_000));
    text.parse()
        .ok()
        .or(of_duration)
        .ok_or("give seconds, or a duration such as 5m")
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
    let wait = Wait {
        undo,
        ..Wait::for_services(services.to_vec(), Goal::Running, timeout)
    };
    wait.run(client).await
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
                message!(
                    "the node still runs {names}, whose successors are not ready after {} s", limit.as_secs();
                    "the drain continues: {command} shows the reason" => service_ps(&first.task.service_name)
                )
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
            bail!(Failure { facts, cure: Cure::new("to see what the nodes need", Command::status()) });
        }
        Ok(None)
    })
    .await
}
