//! Project files. Clients upload them to the leader's node, and nodes read them through the leader from any node that has
//! them. They may contain keys, so only managers and the nodes of their tasks get them.

use super::caller;
use crate::ReplyStream;
use crate::control::Control;
use crate::jobs::spares;
use crate::leader::failed_on;
use api::Streaming;
use api::model::{NodeId, Role};
use api::proto::{DataChunk, DataFile, Digests, Done, FilesRequest, ListNeededRequest, Needed};
use api::state::State;
use futures_util::{Stream, TryStreamExt};
use planner::lookup::data_node;
use planner::volumes::check_level;
use planner::volumes::needed::needed;
use rpc::chunks;
use tonic::{Request, Status};

pub async fn find(control: &Control, request: Digests) -> Result<Digests, Status> {
    let state = control.read(State::clone).await?;
    check_level(&state)?;
    let mut found = control.file_holders(&state, request.digests).await;
    found.retain(|_, nodes| nodes.iter().any(|node| node.cert.role == Role::Manager));
    Ok(Digests {
        digests: found.into_keys().collect(),
        sources: Vec::new(),
        data_files: request
            .sources
            .iter()
            .filter_map(|source| data_file(&state, source))
            .collect(),
    })
}

fn data_file(state: &State, source: &str) -> Option<DataFile> {
    let node = &state.nodes_with_data_file(source).next()?.description;
    Some(DataFile {
        source: source.to_owned(),
        node: node.hostname.clone(),
        place: node.data_files.get(source)?.clone(),
    })
}

pub async fn put(control: &Control, mut input: Streaming<DataChunk>) -> Result<Done, Status> {
    let digest = chunks::read_header(&mut input).await?.0.name;
    store(control, &digest, input).await?;
    Ok(Done {})
}

/// Stores an archive on the leader's node, and on another manager if there is one.
pub async fn store(
    control: &Control,
    digest: &str,
    input: impl Stream<Item = Result<DataChunk, Status>> + Send + 'static,
) -> Result<(), Status> {
    let state = control.read(State::clone).await?;
    check_level(&state)?;
    let own = data_node(&state, control.local.id)?;
    let archive = chunks::request(chunks::header(digest, ""), input);
    control
        .data_client(&own)
        .put_files(archive)
        .await
        .map_err(failed_on(&own))?;
    spares::copy_files(control, &state, digest, &[own]).await;
    Ok(())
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
    let (node, archive) = control.project_archive(&state, &request.digest).await?;
    Ok(Box::pin(archive.map_err(failed_on(&node))))
}

pub async fn list_needed(control: &Control, _: ListNeededRequest) -> Result<Needed, Status> {
    control.read(needed).await
}
