//! Logs that nodes keep of tasks whose records are gone.

use super::Control;
use super::log_source::Place;
use api::convert;
use api::model::{Node, NodeState, ServiceId};
use api::proto::agent_client::AgentClient;
use api::proto::{EndedLog, ListLogsRequest, LogsRequest};
use api::state::State;
use futures_util::{StreamExt, stream};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

/// Timeout of a node's list.
const ANSWER_BOUND: Duration = Duration::from_secs(3);
/// Number of nodes that are asked at the same time.
const NODES_AT_ONCE: usize = 64;
/// Maximum number of logs of one call. The newest stay.
const LOGS_MAX: usize = 10_000;

/// Log of an ended task.
pub struct PastLog {
    /// Time in nanoseconds before its first line.
    pub from_ns: i64,
    pub place: Place,
}

/// Returns the logs of these services within the times of the request, the newest first. Leaves out nodes that don't answer
/// or run an earlier release, because most of them never had a task of these services.
pub async fn find(
    control: &Control,
    services: &[ServiceId],
    request: &LogsRequest,
) -> Vec<PastLog> {
    let state = control.local.handle.read(State::clone);
    let is_asked =
        |node: &&Arc<Node>| node.status.state != NodeState::Down && control.may_see(node.id);
    let nodes = state.nodes().values().filter(is_asked);
    let calls: Vec<_> = nodes.map(|node| ask(control, node, services)).collect();
    let mut lists = stream::iter(calls).buffer_unordered(NODES_AT_ONCE);
    let mut found = Vec::new();
    while let Some((node, logs)) = lists.next().await {
        let within = logs.iter().filter(|log| {
            request.since.is_none_or(|since| log.to >= since)
                && request.until.is_none_or(|until| log.from < until)
        });
        found.extend(within.filter_map(|log| past_log(&state, services, node, log)));
        if found.len() > LOGS_MAX {
            found.select_nth_unstable_by_key(LOGS_MAX, |log: &PastLog| Reverse(log.from_ns));
            found.truncate(LOGS_MAX);
        }
    }
    found.sort_by_key(|log| Reverse(log.from_ns));
    found
}

async fn ask<'a>(
    control: &Control,
    node: &'a Node,
    services: &[ServiceId],
) -> (&'a Node, Vec<EndedLog>) {
    let request = ListLogsRequest {
        services: services.iter().map(|id| convert::id_bytes(id.0)).collect(),
    };
    let addr = format!("{}:{}", node.addr, node.port);
    let mut client = AgentClient::new(control.local.dialer.node(&addr, node.id));
    match tokio::time::timeout(ANSWER_BOUND, client.list_logs(request)).await {
        Ok(Ok(reply)) => (node, reply.into_inner().logs),
        _ => (node, Vec::new()),
    }
}

/// Returns `None` for a task that has a record, or that belongs to none of the services.
fn past_log(state: &State, services: &[ServiceId], node: &Node, log: &EndedLog) -> Option<PastLog> {
    let task = convert::task_id(&log.task).ok()?;
    let service = services
        .iter()
        .find(|id| convert::id_bytes(id.0) == log.service)?;
    let service = &state.services().get(service)?.spec.name;
    let name = log
        .slot
        .map_or_else(|| service.clone(), |slot| format!("{service}.{slot}"));
    (!state.tasks().contains_key(&task)).then(|| PastLog {
        from_ns: log.from.saturating_mul(1_000_000),
        place: Place {
            task,
            name,
            node: node.id,
            hostname: node.description.hostname.clone(),
            addr: format!("{}:{}", node.addr, node.port),
            down: false,
            ended: true,
        },
    })
}
