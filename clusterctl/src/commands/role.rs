//! `clusterctl node promote` and `clusterctl node demote`

use super::Errors;
use super::rows::{NodeRow, convert_rows};
use crate::client::Client;
use crate::follow;
use crate::output;
use anyhow::{Result, bail};
use api::convert;
use api::message;
use api::model::{NodeState, Role};
use api::proto::{self, ListNodesRequest, SetNodeRoleRequest};
use std::time::{Duration, Instant};
/// Longest time to wait for one node.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of both commands.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Exit immediately instead of waiting until the role has changed
    #[arg(short, long)]
    detach: bool,
    /// Hostnames, ids or id prefixes; `self` is this node
    #[arg(required = true, value_name = "NODE")]
    pub nodes: Vec<String>,
}

pub async fn run(client: &Client, args: Args, role: Role) -> Result<()> {
    // Fails if one of the nodes doesn't exist, before any is changed.
    let nodes = args.nodes.clone();
    client
        .control()
        .list_nodes(ListNodesRequest { nodes })
        .await?;
    let nodes = match args.nodes.len() > 1 && role == Role::Worker {
        true => move_self_to_end(client, args.nodes).await?,
        false => args.nodes,
    };
    let mut errors = Errors::default();
    for node in &nodes {
        errors.add(change_one(client, node, role, args.detach).await);
    }
    errors.into_result()
}

/// Moves this machine to the end of the list. Once it is a worker, it can't demote other nodes.
async fn move_self_to_end(client: &Client, nodes: Vec<String>) -> Result<Vec<String>> {
    let own = super::node::connected(client).await?;
    let (mut others, mut last) = (Vec::new(), Vec::new());
    for node in nodes {
        let nodes = vec![node.clone()];
        let request = ListNodesRequest { nodes };
        let reply = client.control().list_nodes(request).await?.into_inner();
        let rows: Vec<NodeRow> = convert_rows(reply.nodes)?;
        let is_own = rows.iter().any(|row| own == row.node.id.to_string());
        if is_own { &mut last } else { &mut others }.push(node);
    }
    others.append(&mut last);
    Ok(others)
}

async fn change_one(client: &Client, node: &str, role: Role, detach: bool) -> Result<()> {
    let request = SetNodeRoleRequest {
        node: node.to_owned(),
        role: proto::Role::from(role).into(),
    };
    let reply = client.control().set_node_role(request).await?.into_inner();
    if !detach {
        let id = convert::node_id(&reply.node_id)?.to_string();
        wait(client, node, id, role).await?;
    }
    output::line(node)
}

/// Describes the next step of the role change, or returns `None` when it is complete.
fn next_step(row: &NodeRow, role: Role) -> Option<&'static str> {
    let holds = row.node.cert.role == role;
    let step = match role {
        Role::Manager if !holds => "waiting for its manager certificate",
        Role::Manager if !row.manager => "joining the managers",
        Role::Manager if !row.voter => "copying the cluster's state",
        Role::Worker if row.manager => "leaving the managers",
        Role::Worker if !holds => "waiting for its worker certificate",
        _ => return None,
    };
    Some(step)
}

async fn wait(client: &Client, name: &str, id: String, role: Role) -> Result<()> {
    let end = Instant::now() + TIMEOUT;
    follow::until(&format!("the role change of node {name}"), async |progress| {
        let rows: Vec<NodeRow> = convert_rows(
            client
                .control()
                .list_nodes(ListNodesRequest { nodes: vec![] })
                .await?
                .into_inner()
                .nodes,
        )?;
        let Some(row) = rows.iter().find(|row| row.node.id.to_string() == id) else {
            bail!("node {name} was removed in the meantime");
        };
        let Some(step) = next_step(row, role) else {
            if rows.iter().filter(|row| row.voter).count() == 2 {
                progress.print(
                    "The cluster has two managers now: if either fails, no changes are possible. Add a third manager, or demote one.",
                );
            }
            return Ok(Some(()));
        };
        if row.node.spec.role != role {
            bail!(
                "another command has changed the role of node {name} to {} in the meantime",
                row.node.spec.role.as_str()
            );
        }
        let down = row.node.status.state != NodeState::Ready;
        let also = if down {
            ", which continues once the node is back (press Ctrl-C to stop waiting)"
        } else {
            ""
        };
        progress.show(&format!("{name}: {step}{also}"));
        if Instant::now() >= end {
            let cure = match (down, role) {
                (true, Role::Manager) => message!(
                    "the node is down: the change continues once clusterd runs there again";
                    "to cancel it, run {command}" => node_demote(&name)
                ),
                (true, Role::Worker) => message!(
                    "the node is down: the change continues once clusterd runs there again";
                    "if the node is lost for good, run {command}" => node_rm_force(&name)
                ),
                (false, _) => message!(
                    "the change continues:";
                    "see {command} for its progress and clusterd's log on the node for errors" => node_ls()
                ),
            };
            let late = message!("node {name} is not a {} after {} s: {step}", role.as_str(), TIMEOUT.as_secs());
            bail!(late.joined("; ", cure));
        }
        Ok(None)
    })
    .await
}
