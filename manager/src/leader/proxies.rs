//! Calls to the nodes that serve routes.

use super::{Leader, address};
use api::model::{Node, NodeState};
use api::proto::agent_client::AgentClient;
use api::proto::{InspectProxyRequest, ProxyState};
use futures_util::future::join_all;
use planner::proxies::serving_nodes;
use scheduler::routes::is_manager;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Response, Status};

/// Longest wait for a node's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Largest answer of a node in bytes.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// Asks each ready node that serves routes for the state of its proxy, and whether these ports are free for it.
pub(crate) async fn inspect(
    leader: &Leader,
    ports: &[u16],
) -> Vec<(Arc<Node>, Result<ProxyState, Status>)> {
    let nodes = leader.local.handle.read(|state| {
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
        let mut agent = agent(leader, &node);
        let answer = in_time(agent.inspect_proxy(InspectProxyRequest { ports })).await;
        (node, answer)
    });
    join_all(asked).await
}

pub fn agent(leader: &Leader, node: &Node) -> AgentClient {
    AgentClient::new(leader.local.dialer.node(&address(node), node.id))
        .max_decoding_message_size(ANSWER_BYTES_MAX)
}

pub async fn in_time<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
        Ok(answer) => answer.map(Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("no answer in time")),
    }
}
