//! Routes: their state on the nodes, and their list.

mod logs;
mod problems;
mod trials;

pub use logs::logs;
pub(crate) use problems::findings;

use super::{Control, lookup};
use crate::certificates;
use crate::refusal::Refusal;
use api::model::{Node, NodeState};
use api::proto::agent_client::AgentClient;
use api::proto::{
    InspectProxyRequest, ListRoutesReply, ListRoutesRequest, ProxyState, RouteError, RouteRow,
};
use api::state::State;
use futures_util::future::join_all;
use scheduler::routes::is_manager;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// Longest wait for a node's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Largest answer of a node in bytes.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// Returns the nodes that serve routes, also those that are down.
pub(crate) fn serving_nodes(state: &State) -> Vec<Arc<Node>> {
    let nodes = state.nodes().values();
    nodes
        .filter(|node| scheduler::routes::serves(state, node))
        .cloned()
        .collect()
}

/// Asks each ready node that serves routes for the state of its proxy, and whether these ports are free for it.
pub(crate) async fn inspect(
    control: &Control,
    ports: &[u16],
) -> Vec<(Arc<Node>, Result<ProxyState, Status>)> {
    let nodes = control.local.handle.read(|state| {
        // The dashboard alone starts no proxy on a worker.
        let asks_workers = !ports.is_empty() || state.routed_services().next().is_some();
        let mut nodes = serving_nodes(state);
        nodes.retain(|node| {
            node.status.state == NodeState::Ready && (asks_workers || is_manager(node))
        });
        nodes
    });
    let asked = nodes.into_iter().map(|node| async move {
        let ports = ports.iter().copied().map(u32::from).collect();
        let mut agent = agent(control, &node);
        let answer = in_time(agent.inspect_proxy(InspectProxyRequest { ports })).await;
        (node, answer)
    });
    join_all(asked).await
}

fn agent(control: &Control, node: &Node) -> AgentClient<Channel> {
    let addr = format!("{}:{}", node.addr, node.port);
    AgentClient::new(control.local.dialer.node(&addr, node.id))
        .max_decoding_message_size(ANSWER_BYTES_MAX)
}

async fn in_time<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
    match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
        Ok(answer) => answer.map(Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("no answer in time")),
    }
}

/// Returns a node's text in a form that is safe for a terminal.
fn printable(text: &str) -> String {
    const CHARS_MAX: usize = 400;
    let shown = |c: char| if c.is_control() { '?' } else { c };
    text.chars().take(CHARS_MAX).map(shown).collect()
}

pub async fn list(
    control: &Control,
    request: ListRoutesRequest,
) -> Result<ListRoutesReply, Status> {
    let mut reply = control
        .read(|state| rows(control, state, &request.stack))
        .await??;
    if !request.try_services.is_empty() {
        reply
            .routes
            .retain(|row| request.try_services.contains(&row.service));
        trials::add_to(control, &mut reply.routes).await;
        return Ok(reply);
    }
    if reply.routes.is_empty() {
        return Ok(reply);
    }
    let mut latest: BTreeMap<String, RouteError> = BTreeMap::new();
    for (node, answer) in inspect(control, &[]).await {
        for error in answer.map(|proxy| proxy.last_errors).unwrap_or_default() {
            if latest
                .get(&error.url)
                .is_none_or(|known| known.at < error.at)
            {
                let text = printable(&format!("{}: {}", node.description.hostname, error.text));
                latest.insert(error.url.clone(), RouteError { text, ..error });
            }
        }
    }
    for row in &mut reply.routes {
        row.last_error = latest.remove(&row.url);
    }
    Ok(reply)
}

fn rows(control: &Control, state: &State, stack: &str) -> Result<ListRoutesReply, Refusal> {
    if !stack.is_empty() {
        lookup::stack(&control.visible(state), stack)?;
    }
    let (hosts, now) = (state.https_hosts(), rpc::now());
    let mut routes: Vec<_> = state.routes().collect();
    routes.sort_by_key(|(route, _)| (&route.host, &route.path, route.https));
    let rows = routes.into_iter().filter_map(|(route, service)| {
        let own_stack = service.and_then(|service| service.spec.stack.as_deref());
        if !control.sees(own_stack) || !stack.is_empty() && own_stack != Some(stack) {
            return None;
        }
        let tasks = service
            .into_iter()
            .flat_map(|service| state.tasks_of_service(service.id));
        let own = hosts.get(route.host.as_str()).filter(|_| route.https);
        Some(RouteRow {
            url: route.url(),
            service: service
                .map(|service| service.spec.name.clone())
                .unwrap_or_default(),
            stack: own_stack.unwrap_or_default().to_owned(),
            route: Some(route.into()),
            ready_tasks: tasks
                .filter(|task| state.is_ready(task))
                .count()
                .try_into()
                .unwrap_or(u32::MAX),
            wanted_tasks: service.map_or(0, |service| state.desired_tasks(service)),
            certificate: own.map(|own| certificates::row(state, &route.host, *own, now)),
            last_error: None,
            trial: None,
        })
    });
    // The dashboard alone starts no proxy on a worker.
    let has_services = state.routed_services().next().is_some();
    let is_used = |node: &Arc<Node>| {
        has_services || state.route_settings().dashboard.is_none() || is_manager(node)
    };
    let nodes = serving_nodes(state).into_iter().filter(is_used);
    let mut nodes: Vec<String> = nodes
        .map(|node| node.description.hostname.clone())
        .collect();
    nodes.sort();
    Ok(ListRoutesReply {
        routes: rows.collect(),
        nodes,
    })
}
