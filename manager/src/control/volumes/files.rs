//! Project files. Clients upload them to the leader's node, and nodes read them through the leader from any node that has
//! them. They may contain keys, so only managers and the nodes of their tasks get them.

use super::{address, caller, check_level, data_client, data_node, failed_on, spares};
use crate::ReplyStream;
use crate::control::Control;
use api::model::{Node, NodeId, Role};
use api::proto::data_client::DataClient;
use api::proto::{DataChunk, Digests, Done, FilesRequest, ListNeededRequest, Needed};
use api::state::State;
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use rpc::chunks;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Request, Status, Streaming};

/// Timeout of a node's list of its files.
const ANSWER_BOUND: Duration = Duration::from_secs(3);

/// Returns the nodes that have each of these files, managers first.
pub(super) async fn holders(
    control: &Control,
    state: &State,
    digests: Vec<String>,
) -> BTreeMap<String, Vec<Arc<Node>>> {
    let mut nodes: Vec<_> = state
        .nodes()
        .keys()
        .filter_map(|id| data_node(state, *id).ok())
        .collect();
    nodes.retain(|_| !digests.is_empty());
    nodes.sort_by_key(|node| (node.id != control.local.id, node.cert.role != Role::Manager));
    let mut calls = Vec::new();
    for node in &nodes {
        let mut client = DataClient::new(control.local.dialer.node(&address(node), node.id));
        let request = Digests {
            digests: digests.clone(),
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

pub async fn find(control: &Control, request: Digests) -> Result<Digests, Status> {
    let state = control.read(State::clone).await?;
    check_level(&state)?;
    let mut found = holders(control, &state, request.digests).await;
    found.retain(|_, nodes| nodes.iter().any(|node| node.cert.role == Role::Manager));
    Ok(Digests {
        digests: found.into_keys().collect(),
    })
}

pub async fn put(control: &Control, mut input: Streaming<DataChunk>) -> Result<Done, Status> {
    let digest = chunks::read_header(&mut input).await?.0.name;
    let state = control.read(State::clone).await?;
    check_level(&state)?;
    let own = data_node(&state, control.local.id)?;
    let archive = chunks::request(chunks::header(&digest, ""), input);
    data_client(control, &own)
        .put_files(archive)
        .await
        .map_err(failed_on(&own))?;
    spares::copy_files(control, &state, &digest, &[own]).await;
    Ok(Done {})
}

/// Returns true for managers, and for nodes with a task that mounts the files.
fn may_read(state: &State, node: NodeId, digest: &str) -> bool {
    let is_manager = state
        .nodes()
        .get(&node)
        .is_some_and(|node| node.spec.role == Role::Manager);
    let tasks = state
        .tasks_of_node(node)
        .filter(|task| !task.status.state.is_ended());
    is_manager
        || tasks
            .filter_map(|task| state.template(task))
            .any(|template| template.project_digests().any(|own| own == digest))
}

pub async fn read(
    control: &Control,
    request: Request<FilesRequest>,
) -> Result<ReplyStream<DataChunk>, Status> {
    let caller = caller(control, &request)?;
    let (request, state) = (request.into_inner(), control.read(State::clone).await?);
    if !may_read(&state, caller, &request.digest) {
        return Err(Status::permission_denied(
            "no task of this node mounts these files",
        ));
    }
    // The leader's own node has most files, and asking it alone waits for no other.
    let own = data_node(&state, control.local.id)?;
    if let Ok(archive) = data_client(control, &own).read_files(request.clone()).await {
        return Ok(Box::pin(archive.into_inner()));
    }
    let mut found = holders(control, &state, vec![request.digest.clone()]).await;
    for node in found.remove(&request.digest).unwrap_or_default() {
        if let Ok(archive) = data_client(control, &node)
            .read_files(request.clone())
            .await
        {
            return Ok(Box::pin(archive.into_inner().map_err(failed_on(&node))));
        }
    }
    Err(Status::not_found(
        "no node that is up has the deployed files; deploy the stack again",
    ))
}

/// Returns the services and project files of all configurations that run or may return in a rollback.
fn needed(state: &State) -> Needed {
    let tasks = || {
        state
            .tasks()
            .values()
            .filter(|task| !task.status.state.is_ended())
    };
    let ids: BTreeSet<_> = state
        .services()
        .keys()
        .copied()
        .chain(tasks().map(|task| task.service))
        .collect();
    let of_services = state.kept_specs().map(|spec| &spec.template);
    let templates =
        of_services.chain(tasks().filter_map(|task| state.template(task).map(AsRef::as_ref)));
    let digests: BTreeSet<&str> = templates
        .flat_map(|template| template.project_digests())
        .collect();
    Needed {
        service_ids: ids.iter().map(ToString::to_string).collect(),
        digests: digests.into_iter().map(str::to_owned).collect(),
    }
}

pub async fn list_needed(control: &Control, _: ListNeededRequest) -> Result<Needed, Status> {
    control.read(needed).await
}
