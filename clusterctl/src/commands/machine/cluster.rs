//! Calls to the cluster that several `machine` commands make.

use crate::client::Client;
use crate::commands::rows::{NodeRow, convert_rows};
use crate::exit;
use anyhow::{Context, Result, bail, ensure};
use api::message;
use api::model::{NodeId, NodeState, Role};
use api::proto::{self, ListNodesRequest, SetNodeRoleRequest, UpdateNodeRequest};
use std::time::{Duration, Instant};

pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longest time for a change of the cluster to take effect, or for the election of a leader.
pub const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Longest time of one attempt. Without a majority, a manager refuses a call after 9 s.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns all nodes, sorted by name.
pub async fn nodes(client: &Client) -> Result<Vec<NodeRow>> {
    let reply = client
        .control()
        .list_nodes(ListNodesRequest::default())
        .await?;
    let mut rows: Vec<NodeRow> = convert_rows(reply.into_inner().nodes)?;
    rows.sort_by_cached_key(|row| (row.node.description.hostname.clone(), row.node.id));
    Ok(rows)
}

/// Returns the node with this host name, id or prefix of an id.
pub async fn find(client: &Client, name: &str) -> Result<NodeRow> {
    let nodes = crate::commands::node::named(client, vec![name.to_owned()]).await?;
    let reply = client
        .control()
        .list_nodes(ListNodesRequest { nodes })
        .await?;
    let mut rows: Vec<NodeRow> = convert_rows(reply.into_inner().nodes)?;
    rows.pop()
        .with_context(|| message!("no node {name:?}"; "see {command}" => node_ls()))
}

/// Does the same as [`find`], and also accepts the SSH destination with which a machine was added.
pub async fn find_machine(client: &Client, nodes: &[NodeRow], name: &str) -> Result<NodeRow> {
    let label = |row: &&NodeRow| {
        row.node
            .spec
            .labels
            .get(super::logins::LABEL)
            .is_some_and(|it| it == name)
    };
    let at_destination = Vec::from_iter(nodes.iter().filter(label));
    match (find(client, name).await, &at_destination[..]) {
        (Err(_), [only]) => find(client, &only.node.id.to_string()).await,
        (found, _) => found,
    }
}

pub fn is_ready(row: &NodeRow) -> bool {
    row.node.status.state == NodeState::Ready && !row.suspect
}

/// Sets a node's label, or removes it.
pub async fn set_label(
    client: &Client,
    node: NodeId,
    key: &str,
    value: Option<String>,
) -> Result<()> {
    let mut request = UpdateNodeRequest {
        node: node.to_string(),
        ..UpdateNodeRequest::default()
    };
    match value {
        Some(value) => request.labels_set.extend([(key.to_owned(), value)]),
        None => request.labels_removed.push(key.to_owned()),
    }
    client.control().update_node(request).await?;
    Ok(())
}

/// Makes a node a manager, and waits until it votes.
pub async fn promote(client: &Client, row: &NodeRow) -> Result<()> {
    let (id, name) = (row.node.id.to_string(), &row.node.description.hostname);
    super::board::print(format_args!("promoting {name} to a manager"));
    let request = SetNodeRoleRequest {
        node: id.clone(),
        role: proto::Role::from(Role::Manager).into(),
    };
    client.control().set_node_role(request).await?;
    let votes = retry(CHANGE_TIMEOUT, async || {
        let row = find(client, &id).await?;
        ensure!(
            row.voter && row.reachable,
            message!("it doesn't vote"; "see {command} on it" => daemon_log())
        );
        Ok(())
    });
    votes.await.with_context(|| format!("can't promote {name}"))
}

/// Waits until no service lacks a task, or the time is over.
pub async fn wait_for_tasks(client: &Client, timeout: Duration) {
    let _ = retry(timeout, async || {
        let status = client
            .control()
            .get_status(proto::GetStatusRequest {})
            .await?;
        ensure!(status.get_ref().services_short.is_empty());
        Ok(())
    })
    .await;
}

/// Makes one attempt that may hang, as a call does whose daemon is stopped by a signal.
pub async fn attempt<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    match tokio::time::timeout(ATTEMPT_TIMEOUT, call).await {
        Ok(outcome) => outcome,
        Err(_) => bail!(
            "clusterd did not answer within {} s",
            ATTEMPT_TIMEOUT.as_secs()
        ),
    }
}

/// Repeats a call until it succeeds.
///
/// # Errors
/// The last error, after `timeout`.
pub async fn retry<T>(timeout: Duration, call: impl AsyncFn() -> Result<T>) -> Result<T> {
    let begin = Instant::now();
    loop {
        match attempt(call()).await {
            Ok(value) => return Ok(value),
            Err(error) if begin.elapsed() >= timeout => bail!(exit::one_line(&error)),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Returns one node per letter, with ids from 1: `L` the leader, `m` a manager, `w` a worker, `d` a worker and `D` a manager that is down.
#[cfg(test)]
pub fn sample_nodes(letters: &str) -> Vec<NodeRow> {
    let row = |(letter, number): (char, u8)| {
        let is_manager = "LmD".contains(letter);
        let mut node = api::model::Node {
            id: NodeId(number.into()),
            meta: Default::default(),
            spec: Default::default(),
            description: Default::default(),
            status: Default::default(),
            addr: [10, 0, 0, number].into(),
            port: 2377,
            cert: Default::default(),
        };
        node.spec.role = if is_manager {
            Role::Manager
        } else {
            Role::Worker
        };
        node.status.state = if "dD".contains(letter) {
            NodeState::Down
        } else {
            NodeState::Ready
        };
        node.description.hostname = format!("node{number}");
        node.description.version = "0.2.0+abc".into();
        let row = proto::NodeRow {
            node: Some((&node).into()),
            leader: letter == 'L',
            reachable: !"dD".contains(letter),
            voter: is_manager,
            manager: is_manager,
            ..proto::NodeRow::default()
        };
        NodeRow::try_from(row).unwrap()
    };
    letters.chars().zip(1..).map(row).collect()
}
