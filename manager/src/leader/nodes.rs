//! Calls to the nodes that have data, and waits for their reports.

use super::Leader;
use crate::statuses::problem;
use api::Streaming;
use api::model::{Node, NodeId, Role};
use api::proto::data_client::DataClient;
use api::proto::{DataChunk, Digests, FilesRequest};
use api::state::State;
use futures_util::future::join_all;
use planner::lookup;
use planner::lookup::data_node;
use rpc::messages::refusal;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// Time for which a call waits until a node's report is in the state.
const REPORT_BOUND: Duration = Duration::from_secs(5);
/// Timeout of a node's list of its files.
const ANSWER_BOUND: Duration = Duration::from_secs(3);

pub fn address(node: &Node) -> String {
    format!("{}:{}", node.addr, node.port)
}

/// Returns a function that adds the node to the error of a call.
pub fn failed_on(node: &Node) -> impl Fn(Status) -> Status + use<> {
    let name = lookup::name(node);
    move |status| {
        refusal(
            status.code(),
            problem(&status).after(format_args!("node {name}: ")),
        )
    }
}

impl Leader {
    /// Returns a client with a connection of its own, so that a stream of files delays no other call.
    pub fn data_client(&self, node: &Node) -> DataClient {
        DataClient::new(self.local.dialer.unshared(&address(node), node.id))
    }

    /// Waits until a condition holds for the state. Returns false after the timeout.
    pub async fn wait_until(&self, bound: Duration, holds: impl Fn(&State) -> bool) -> bool {
        let handle = &self.local.handle;
        let mut watcher = handle.watch();
        let wait = async {
            while !handle.read(&holds) {
                if matches!(watcher.next().await, raft_store::WatchEvent::Closed) {
                    return false;
                }
            }
            true
        };
        tokio::time::timeout(bound, wait).await.unwrap_or(false)
    }

    /// Waits until the state has a node's report of a change, so that the user's next command sees it.
    pub async fn wait_for_report(
        &self,
        node: NodeId,
        holds: impl Fn(&api::model::NodeDescription) -> bool,
    ) -> bool {
        self.wait_until(REPORT_BOUND, |state| {
            state
                .nodes()
                .get(&node)
                .is_none_or(|node| holds(&node.description))
        })
        .await
    }

    /// Returns the nodes that have each of these project files, managers first.
    pub async fn file_holders(
        &self,
        state: &State,
        digests: Vec<String>,
    ) -> BTreeMap<String, Vec<Arc<Node>>> {
        let mut nodes: Vec<_> = state
            .nodes()
            .keys()
            .filter_map(|id| data_node(state, *id).ok())
            .collect();
        nodes.retain(|_| !digests.is_empty());
        nodes.sort_by_key(|node| (node.id != self.local.id, node.cert.role != Role::Manager));
        let mut calls = Vec::new();
        for node in &nodes {
            let mut client = DataClient::new(self.local.dialer.node(&address(node), node.id));
            let request = Digests {
                digests: digests.clone(),
                ..Digests::default()
            };
            calls.push(async move {
                timeout(ANSWER_BOUND, client.find_files(request))
                    .await
                    .ok()?
                    .ok()
            });
        }
        let mut holders: BTreeMap<String, Vec<Arc<Node>>> = BTreeMap::new();
        for (reply, node) in join_all(calls).await.into_iter().zip(nodes) {
            let found: BTreeSet<String> = reply
                .into_iter()
                .flat_map(|reply| reply.into_inner().digests)
                .collect();
            for digest in found {
                holders.entry(digest).or_default().push(node.clone());
            }
        }
        holders
    }

    /// Returns a node that has some project files, and their archive.
    pub async fn project_archive(
        &self,
        state: &State,
        digest: &str,
    ) -> Result<(Arc<Node>, Streaming<DataChunk>), Status> {
        let request = FilesRequest {
            digest: digest.to_owned(),
        };
        // The leader's own node has most files, and asking it alone waits for no other.
        let own = data_node(state, self.local.id)?;
        if let Ok(archive) = self.data_client(&own).read_files(request.clone()).await {
            return Ok((own, archive.into_inner()));
        }
        let mut found = self.file_holders(state, vec![digest.to_owned()]).await;
        for node in found.remove(digest).unwrap_or_default() {
            if let Ok(archive) = self.data_client(&node).read_files(request.clone()).await {
                return Ok((node, archive.into_inner()));
            }
        }
        Err(Status::not_found(
            "no node that is up has the deployed files; deploy the stack again",
        ))
    }
}
