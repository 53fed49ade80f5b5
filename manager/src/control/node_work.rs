//! Calls that change a node and need no transaction. Each is followed by one, so that the events name its user.

use super::{Change, Control, actor, address, volumes};
use api::model::NodeWork;
use api::proto::{
    CreateVolumeRequest, DataChunk, RemoveVolumeReply, RemoveVolumeRequest, SetNodeAddressReply,
    SetNodeAddressRequest, VolumePlace,
};
use api::state::Op;
use api::{Streaming, convert};
use planner::lookup;
use tonic::{Request, Status};

pub async fn create_volume(
    control: &Control,
    request: Request<CreateVolumeRequest>,
) -> Result<VolumePlace, Status> {
    let place = volumes::content::create(control, request).await?;
    note(control, volume("created", &place.name, &place.node)).await;
    Ok(place)
}

pub async fn import_volume(
    control: &Control,
    request: Request<Streaming<DataChunk>>,
) -> Result<VolumePlace, Status> {
    let place = volumes::content::import(control, request).await?;
    note(control, volume("imported", &place.name, &place.node)).await;
    Ok(place)
}

pub async fn remove_volume(
    control: &Control,
    request: RemoveVolumeRequest,
) -> Result<RemoveVolumeReply, Status> {
    let name = request.name.clone();
    let reply = volumes::remove(control, request).await?;
    note(control, volume("removed", &name, &reply.node)).await;
    Ok(reply)
}

pub async fn set_address(
    control: &Control,
    request: SetNodeAddressRequest,
) -> Result<SetNodeAddressReply, Status> {
    let reply = address::set(control, request).await?;
    let name = control.local.handle.read(|state| {
        let node = state.nodes().get(&convert::node_id(&reply.node_id).ok()?)?;
        Some(lookup::name(node))
    });
    let work = NodeWork {
        kind: "node".into(),
        action: "address changed".into(),
        name: name.unwrap_or_default(),
        node: String::new(),
    };
    // The node may be a manager, which gets no entries until its move is complete.
    let (control, tasks, stop) = (control.clone(), &control.tasks, control.stop.clone());
    tasks.spawn(async move { stop.run_until_cancelled(note(&control, work)).await });
    Ok(reply)
}

fn volume(action: &str, name: &str, node: &str) -> NodeWork {
    NodeWork {
        kind: "volume".into(),
        action: action.into(),
        name: name.into(),
        node: node.into(),
    }
}

/// Records work that is done. A failure doesn't undo it, so the call succeeds all the same.
async fn note(control: &Control, work: NodeWork) {
    let noted = control.change(|state, _| {
        let named = actor::op(state, &control.principal);
        let op = named.map(|_| Op::NoteWork(Box::new(work.clone())));
        Ok(Change {
            ops: op.into_iter().collect(),
            answer: (),
        })
    });
    if let Err(status) = noted.await {
        let (user, cause) = (&control.principal, status.message());
        tracing::warn!(?work, %user, "a change is missing from the events: {cause}");
    }
}
