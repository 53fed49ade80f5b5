//! Checks after the end of all faults: no acknowledged write is lost, all managers have the same state, and the cluster
//! recovers.

use std::{fs, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use api::proto::{
    ListNodesRequest, ListTasksRequest, NodeState, ScaleServiceRequest, TaskRow, TaskState,
    control_client::ControlClient,
};
use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{
    calls,
    clients::{Client, Shared},
    history::{Operation, Outcome},
    plan::{MANAGERS, NODES},
    stack::{self, Stack},
    watch::Watcher,
};

/// Timeout of each check.
const LIMIT: Duration = Duration::from_secs(120);
/// Number of the client that reads at the end, in the history.
const READER: u32 = 1_000;
/// Number of writes that each manager must accept after the end of all faults.
const WRITES: usize = 3;

/// Repeats `check` until it succeeds. After the timeout, returns its last error.
async fn until<T>(what: &str, mut check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let end = Instant::now() + LIMIT;
    loop {
        match check().await {
            Ok(found) => return Ok(found),
            Err(error) if Instant::now() >= end => {
                return Err(error.context(format!(
                    "timed out after {} s waiting until {what}",
                    LIMIT.as_secs()
                )));
            }
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Sends a request with the timeout of all clients.
async fn with_timeout<T>(
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T> {
    let response = timeout(calls::TIMEOUT, call).await.context("timeout")?;
    Ok(response
        .map_err(|status| anyhow!("{}", status.message()))?
        .into_inner())
}

/// Waits until every manager has accepted new writes of the clients, which are still running.
pub async fn writes_succeed(shared: &Shared) -> Result<()> {
    let from = shared.history.now_ns();
    until("every manager accepts writes", async || {
        for node in 1..=MANAGERS {
            let entries = shared.history.entries();
            let done = entries.iter().filter(|entry| {
                entry.start_ns >= from && entry.node == node && entry.outcome == Outcome::Done
            });
            let done = done.count();
            ensure!(done >= WRITES, "node{node} has accepted {done}");
        }
        Ok(())
    })
    .await
}

/// Reads the current value of every register, and waits until the local state of every manager contains the same value.
pub async fn registers(shared: &Shared) -> Result<()> {
    let client = Client {
        number: READER,
        shared,
    };
    let mut controls: Vec<_> = shared
        .sockets
        .iter()
        .map(|path| calls::control(path.clone()))
        .collect();
    for (register, number) in shared.registers.all().iter().zip(0..) {
        let at = number % MANAGERS;
        let held = until(
            &format!("{} can be read", register.name),
            async || match client
                .call(&mut controls[at], 1 + at, register, Operation::Read)
                .await
            {
                Some(Outcome::Holds(held)) => Ok(held),
                other => Err(anyhow!("{other:?}")),
            },
        )
        .await?;
        for (control, node) in controls.iter_mut().zip(1..=MANAGERS) {
            let what = format!("node{node} has the current value of {}", register.name);
            until(&what, async || {
                match client
                    .call(control, node, register, Operation::StaleRead)
                    .await
                {
                    Some(Outcome::Holds(stale)) if stale == held => Ok(()),
                    other => Err(anyhow!("{other:?} instead of {held:?}")),
                }
            })
            .await?;
        }
    }
    Ok(())
}

/// Waits until every node is ready, every task of the stack runs exactly once, and the watcher has the same view.
pub async fn cluster(shared: &Shared, stack: &Stack, watcher: &Watcher) -> Result<()> {
    let path = shared.sockets.first().context("no node")?;
    let mut control = calls::control(path.clone());
    until("all nodes are ready", async || nodes(&mut control).await).await?;
    for (service, replicas) in [
        (stack::SHOP, stack::SHOP_TASKS),
        (stack::WATCHED, stack::WATCHED_TASKS),
    ] {
        until(&format!("{service} is scaled"), async || {
            let request = ScaleServiceRequest {
                service: service.into(),
                replicas,
            };
            with_timeout(control.scale_service(request)).await
        })
        .await?;
    }
    until("exactly the expected tasks run", async || {
        tasks(&mut control, stack, watcher).await
    })
    .await
}

async fn nodes(control: &mut ControlClient) -> Result<()> {
    let rows = with_timeout(control.list_nodes(ListNodesRequest::default()))
        .await?
        .nodes;
    let ready = i32::from(NodeState::Ready);
    let mut wrong = Vec::new();
    for row in &rows {
        let node = row.node.as_ref().context("no node")?;
        let state = node.status.as_ref().map_or(0, |status| status.state);
        if state != ready || !row.reachable {
            let name = node.description.as_ref().map(|d| d.hostname.clone());
            wrong.push(format!("{}: state {state}", name.unwrap_or_default()));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join(", "));
    // The watcher is also a node.
    ensure!(
        rows.len() == NODES + 1,
        "the cluster has {} nodes",
        rows.len()
    );
    let voters = rows.iter().filter(|row| row.voter).count();
    ensure!(voters == MANAGERS, "{voters} managers vote");
    Ok(())
}

async fn tasks(control: &mut ControlClient, stack: &Stack, watcher: &Watcher) -> Result<()> {
    let request = ListTasksRequest {
        stack: Some(stack::NAME.into()),
        running_only: true,
        ..ListTasksRequest::default()
    };
    let rows = with_timeout(control.list_tasks(request)).await?.tasks;
    let running = i32::from(TaskState::Running);
    let status = |row: &TaskRow| row.task.as_ref()?.status.clone();
    for row in &rows {
        let status = status(row).context("a task without status")?;
        ensure!(
            status.state == running,
            "{} is {}: {}",
            row.name,
            status.state,
            status.message
        );
    }
    let wanted = usize::try_from(stack::SHOP_TASKS + stack::WATCHED_TASKS)?;
    ensure!(
        rows.len() == wanted,
        "{} tasks instead of {wanted}",
        rows.len()
    );
    let mut reported: Vec<u32> = rows
        .iter()
        .filter_map(status)
        .filter_map(|status| status.pid)
        .collect();
    // The watcher's tasks have no process.
    reported.retain(|pid| *pid != 0);
    reported.sort_unstable();
    let running_pids = processes(&stack.command().join(" "))?;
    ensure!(
        running_pids == reported,
        "processes {running_pids:?} run, but {reported:?} are reported"
    );
    let ids: Vec<Bytes> = rows
        .iter()
        .filter_map(|row| Some(row.task.as_ref()?.id.clone()))
        .collect();
    let ready = watcher.view().ready();
    ensure!(
        ready == ids.iter().cloned().collect(),
        "the watcher's ready tasks are {ready:x?}, but {ids:x?} run"
    );
    Ok(())
}

/// Returns the processes of this machine with this command line.
fn processes(words: &str) -> Result<Vec<u32>> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Ok(pid) = entry.file_name().to_string_lossy().parse::<u32>() else {
            continue;
        };
        let line = fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line).replace('\0', " ");
        if line.trim_end() == words {
            found.push(pid);
        }
    }
    found.sort_unstable();
    Ok(found)
}
