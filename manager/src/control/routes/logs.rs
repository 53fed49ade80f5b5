//! The latest requests of all nodes' proxies.

use super::{agent, in_time};
use crate::ReplyStream;
use crate::control::Control;
use api::message;
use api::model::{Node, NodeId, NodeState};
use api::proto::{
    ProxyLog, ProxyLogRequest, RequestFilter, RouteLogsRequest, RouteRequest, RouteRequests,
};
use api::state::State;
use api::text::{format_timestamp, printable};
use futures_util::future::join_all;
use planner::proxies::serving_nodes;
use planner::refusal::Refusal;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Time between two reads while a client follows.
const INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of requests in one message.
const BATCH_MAX: usize = 500;

pub async fn logs(
    control: &Control,
    request: RouteLogsRequest,
) -> Result<ReplyStream<RouteRequests>, Status> {
    let target = control
        .read(|state| target(control, state, &request.target))
        .await??;
    let mut reader = Reader {
        control: control.clone(),
        target,
        filter: request.filter,
        positions: BTreeMap::new(),
        silent: BTreeSet::new(),
    };
    let (out, replies) = mpsc::channel(4);
    let sending = async move {
        let mut tail = request.tail;
        loop {
            let RouteRequests {
                requests,
                mut notices,
            } = reader.read(tail.take()).await;
            let mut batches = requests.chunks(BATCH_MAX).peekable();
            while batches.peek().is_some() || !notices.is_empty() {
                let reply = RouteRequests {
                    requests: batches.next().unwrap_or_default().to_vec(),
                    notices: std::mem::take(&mut notices),
                };
                if out.send(Ok(reply)).await.is_err() {
                    return;
                }
            }
            if !request.follow || tokio::time::timeout(INTERVAL, out.closed()).await.is_ok() {
                return;
            }
        }
    };
    control
        .tasks
        .spawn(control.stop.clone().run_until_cancelled_owned(sending));
    Ok(Box::pin(ReceiverStream::new(replies)))
}

/// Returns a URL, host name or service in the form that proxies record.
pub fn target(control: &Control, state: &State, text: &str) -> Result<String, Refusal> {
    if text.is_empty() {
        return Ok(String::new());
    }
    let seen = state.routes_in_force().filter(|(_, service)| {
        control.sees(service.and_then(|service| service.spec.stack.as_deref()))
    });
    let mut names = seen.flat_map(|(route, service)| {
        let service = service.map(|service| service.spec.name.clone());
        [route.url(), route.host.clone()].into_iter().chain(service)
    });
    let found = names.find(|name| name.eq_ignore_ascii_case(text.trim_end_matches('/')));
    found.ok_or_else(|| {
        Refusal::not_found(message!("no route has the URL, host name or service {text:?}"; "see {command}" => route_ls()))
    })
}

struct Reader {
    control: Control,
    target: String,
    filter: Option<RequestFilter>,
    positions: BTreeMap<NodeId, u64>,
    /// Nodes whose failure has been reported.
    silent: BTreeSet<NodeId>,
}

impl Reader {
    /// Returns the requests since the last call.
    async fn read(&mut self, tail: Option<u32>) -> RouteRequests {
        let state = self.control.local.handle.read(State::clone);
        let nodes = serving_nodes(&state);
        let answers = join_all(nodes.iter().map(|node| self.ask(node, tail))).await;
        let mut all = RouteRequests::default();
        for (node, answer) in nodes.iter().zip(answers) {
            let name = &node.description.hostname;
            match answer {
                Ok(log) => {
                    self.silent.remove(&node.id);
                    let is_first = self.positions.insert(node.id, log.position).is_none();
                    let since = self.filter.map_or(0, |it| it.since);
                    // A proxy starts a moment after the first route exists.
                    let first_route = state
                        .routed_services()
                        .map(|it| it.meta.created_at.0 + 30_000)
                        .min();
                    if is_first
                        && since > 0
                        && first_route.is_some_and(|at| at.max(since) < log.complete_since)
                    {
                        all.notices.push(printable(&format!(
                            "node {name} may lack requests that are older than {}",
                            format_timestamp(log.complete_since)
                        )));
                    }
                    if log.lost > 0 {
                        all.notices.push(printable(&format!(
                            "{} requests of node {name} are left out: they came too fast",
                            log.lost
                        )));
                    }
                    all.requests
                        .extend(log.requests.into_iter().map(|request| shown(request, name)));
                }
                Err(status) if self.silent.insert(node.id) => {
                    all.notices.push(printable(&format!(
                        "the requests of node {name} are missing: {}",
                        status.message()
                    )));
                }
                Err(_) => {}
            }
        }
        all.requests.retain(|request| {
            let service = state.service_by_name(&request.service);
            self.control
                .sees(service.and_then(|service| service.spec.stack.as_deref()))
        });
        all.requests.sort_by_key(|request| request.at);
        let surplus = tail.map_or(0, |tail| all.requests.len().saturating_sub(tail as usize));
        all.requests.drain(..surplus);
        all
    }

    async fn ask(&self, node: &Node, tail: Option<u32>) -> Result<ProxyLog, Status> {
        if node.status.state == NodeState::Down {
            return Err(Status::unavailable("it is down"));
        }
        let request = ProxyLogRequest {
            target: self.target.clone(),
            filter: self.filter,
            after: self.positions.get(&node.id).copied(),
            tail,
        };
        in_time(agent(&self.control, node).read_proxy_log(request)).await
    }
}

fn shown(mut request: RouteRequest, node: &str) -> RouteRequest {
    request.node = node.to_owned();
    // A client could test guesses of a secret in the query against the digest.
    request.query_digest = 0;
    let RouteRequest {
        node,
        client,
        method,
        host,
        path,
        route,
        service,
        task,
        error,
        ..
    } = &mut request;
    for text in [
        node, client, method, host, path, route, service, task, error,
    ] {
        *text = printable(text);
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_no_digest_of_the_query() {
        let request = RouteRequest {
            query_digest: 7,
            ..RouteRequest::default()
        };
        assert_eq!(shown(request, "node-1").query_digest, 0);
    }
}
