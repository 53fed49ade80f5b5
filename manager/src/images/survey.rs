//! Asks all nodes for images.

use super::shared_call::SharedCall;
use crate::local_node::LocalNode;
use api::model::{Node, NodeId, NodeState, PinnedImage};
use api::proto::{FindImagesReply, FindImagesRequest, images_client::ImagesClient};
use api::state::State;
use planner::images::inventory::{Answer, Inventory};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Timeout of a node's answer.
const ANSWER_BOUND: Duration = Duration::from_millis(1_500);
/// Timeout of the leader's own node, which may be busy but isn't down.
const OWN_BOUND: Duration = Duration::from_secs(10);
/// Time for which a survey waits for a node whose last call timed out.
const SILENT_BOUND: Duration = Duration::from_millis(50);

/// Surveys in progress.
#[derive(Default)]
pub struct Surveys {
    calls: SharedCall<(BTreeSet<String>, u32), Arc<Inventory>>,
    silent: SilentNodes,
}

/// Nodes whose last call timed out.
#[derive(Default, Clone)]
struct SilentNodes(Arc<Mutex<BTreeSet<NodeId>>>);

impl SilentNodes {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Surveys {
    /// Returns the images that the nodes have now under these names and ids. The answer serves equal questions for
    /// `reuse_ms`; the nodes delay the completion of their changes until then.
    pub async fn find(
        &self,
        local: &LocalNode,
        names: BTreeSet<String>,
        reuse_ms: u32,
    ) -> Arc<Inventory> {
        let request = FindImagesRequest {
            names: names.iter().cloned().collect(),
            reuse_ms,
        };
        self.calls
            .answer(
                (names, reuse_ms),
                Duration::from_millis(reuse_ms.into()),
                self.ask_all(local, request),
            )
            .await
    }

    async fn ask_all(&self, local: &LocalNode, request: FindImagesRequest) -> Arc<Inventory> {
        let state = local.handle.read(State::clone);
        self.silent
            .lock()
            .retain(|id| state.nodes().contains_key(id));
        let calls: Vec<_> = state
            .nodes()
            .values()
            .filter(|node| node.description.shares_images && node.status.state != NodeState::Down)
            .map(|node| (node.clone(), self.ask(local, node, request.clone())))
            .collect();
        let mut inventory = Inventory::default();
        for (node, call) in calls {
            let Some(reply) = call.await else {
                inventory.is_partial = true;
                continue;
            };
            for (name, image) in reply.images {
                let Ok(image) = PinnedImage::try_from(image) else {
                    continue;
                };
                inventory
                    .holders
                    .entry(image.id.clone())
                    .or_default()
                    .push(node.clone());
                let answer = Answer::new(&node, &name, image);
                inventory.images.entry(name).or_default().push(answer);
            }
        }
        Arc::new(inventory)
    }

    /// Starts the call to a node, which continues after the survey so that a silent node can recover.
    fn ask(
        &self,
        local: &LocalNode,
        node: &Node,
        request: FindImagesRequest,
    ) -> impl Future<Output = Option<FindImagesReply>> + use<> {
        let (mut client, id, silent) = (client(local, node), node.id, self.silent.clone());
        let deadline = silent
            .lock()
            .contains(&id)
            .then(|| Instant::now() + SILENT_BOUND);
        let bound = if id == local.id {
            OWN_BOUND
        } else {
            ANSWER_BOUND
        };
        let call = support::task::spawn(async move {
            let reply = timeout(bound, client.find(request)).await;
            match reply {
                Ok(_) => silent.lock().remove(&id),
                Err(_) => silent.lock().insert(id),
            };
            Some(reply.ok()?.ok()?.into_inner())
        });
        async move {
            match deadline {
                Some(deadline) => timeout_at(deadline, call).await.ok()?.ok()?,
                None => call.await.ok()?,
            }
        }
    }
}

pub fn client(local: &LocalNode, node: &Node) -> ImagesClient {
    ImagesClient::new(
        local
            .dialer
            .node(&format!("{}:{}", node.addr, node.port), node.id),
    )
}
