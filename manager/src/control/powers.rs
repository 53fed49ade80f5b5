//! Power of tasks over their nodes, also through other services. A worker may neither enter such a task elsewhere nor choose its image.

use super::Control;
use api::model::{Node, NodeState};
use api::proto::agent_client::AgentClient;
use api::proto::{AgentVolumesRequest, Volume};
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout of a node's list of its volumes.
const ANSWER_BOUND: Duration = Duration::from_secs(3);

/// Returns the volumes that a node has with driver options, which the state doesn't record. `None` without an answer.
pub async fn volumes_with_options(control: &Control, node: &Node) -> Option<BTreeSet<String>> {
    let volumes = volumes_of(control, node).await?.into_iter();
    let with_options =
        volumes.filter(|volume| !volume.options.is_empty() || !volume.driver.is_empty());
    Some(with_options.map(|volume| volume.name).collect())
}

/// Returns all volumes of a node. `None` without an answer.
pub async fn volumes_of(control: &Control, node: &Node) -> Option<Vec<Volume>> {
    if node.status.state == NodeState::Down {
        return None;
    }
    let addr = format!("{}:{}", node.addr, node.port);
    let mut client = AgentClient::new(control.local.dialer.node(&addr, node.id));
    let request = AgentVolumesRequest {
        names: Vec::new(),
        without_sizes: true,
        in_bin: false,
    };
    let reply = tokio::time::timeout(ANSWER_BOUND, client.list_volumes(request)).await;
    Some(reply.ok()?.ok()?.into_inner().volumes)
}
