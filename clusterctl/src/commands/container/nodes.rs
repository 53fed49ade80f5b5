//! The nodes whose containers a command can reach.

use crate::client::Client;
use crate::commands::rows::{NodeRow, convert_rows};
use crate::engine::Engine;
use anyhow::{Context, Result};
use api::model::NodeState;
use api::proto::{DaemonInfo, GetInfoRequest, ListNodesRequest};

/// Number of requests that a command has open at once. clusterd accepts 200 calls per client.
pub const PARALLEL_MAX: usize = 64;

#[derive(Clone)]
pub struct Node {
    pub hostname: String,
    pub engine: Engine,
}

impl Node {
    /// Returns the node with this name or id, or the user's own.
    pub async fn get(client: &Client, name: Option<&str>) -> Result<Self> {
        let own = own_info(client).await?;
        if let Some(name) = name.filter(|name| *name != own.hostname && *name != "self") {
            let rows = list(client, vec![name.to_owned()]).await?;
            let row = rows.first().with_context(|| format!("no node {name:?}"))?;
            if row.node.id != api::convert::node_id(&own.node_id)? {
                return Ok(Self::of_row(client, row));
            }
        }
        Ok(Self {
            hostname: own.hostname,
            engine: client.engine(None),
        })
    }

    fn of_row(client: &Client, row: &NodeRow) -> Self {
        Self {
            hostname: row.node.description.hostname.clone(),
            engine: client.engine(Some(&row.node.id.to_string())),
        }
    }
}

/// All nodes but the user's own.
#[derive(Default)]
pub struct OtherNodes {
    pub up: Vec<Node>,
    /// Host names of the nodes that are down.
    pub down: Vec<String>,
    pub has_cluster: bool,
    /// The user is on a worker, and can reach no other node. The lists are empty then.
    pub is_worker: bool,
}

impl OtherNodes {
    pub async fn get(client: &Client) -> Result<Self> {
        let own = own_info(client).await?;
        let mut others = Self {
            has_cluster: !own.node_id.is_empty() && !own.locked,
            is_worker: own.role == "worker",
            ..Self::default()
        };
        if others.has_cluster && !others.is_worker {
            let own = api::convert::node_id(&own.node_id)?;
            for row in list(client, vec![]).await? {
                match row.node.status.state {
                    _ if row.node.id == own => {}
                    NodeState::Down => others.down.push(row.node.description.hostname),
                    _ => others.up.push(Node::of_row(client, &row)),
                }
            }
        }
        Ok(others)
    }
}

async fn own_info(client: &Client) -> Result<DaemonInfo> {
    Ok(client
        .daemon()
        .get_info(GetInfoRequest {})
        .await?
        .into_inner())
}

/// Lists nodes without the leader, since containers don't depend on a quorum.
async fn list(client: &Client, nodes: Vec<String>) -> Result<Vec<NodeRow>> {
    let mut control = client.with_stale_reads().control();
    convert_rows(
        control
            .list_nodes(ListNodesRequest { nodes })
            .await?
            .into_inner()
            .nodes,
    )
}
