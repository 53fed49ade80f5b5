//! Sends a volume as a tar archive. It reads a consistent snapshot, as a backup does.

use super::invalid;
use crate::node::context::NodeContext;
use crate::volumes::instant::{InstantError, Options, Snapshot, Source};
use api::proto::{DataChunk, ExportVolumeRequest};
use futures_util::StreamExt;
use rpc::chunks::{self, Chunks};
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::Status;

type Sender = mpsc::Sender<Result<DataChunk, Status>>;

/// Returns the archive's stream at once, because the snapshot may take long. The export ends when the caller closes the stream.
pub(super) fn start(
    node: Arc<NodeContext>,
    request: ExportVolumeRequest,
) -> Result<Chunks, Status> {
    node.volumes.plain_files(&request.name)?;
    let (sender, receiver) = mpsc::channel(1);
    // A task of its own, so that a stalled reader can't keep a container from starting.
    support::task::spawn(async move {
        let sent = tokio::select! {
            sent = send(&node, request, &sender) => sent,
            () = sender.closed() => return,
        };
        if let Err(status) = sent {
            // Fails if the caller has gone.
            let _ = sender.send(Err(status)).await;
        }
    });
    Ok(Chunks::new(receiver))
}

async fn send(
    node: &NodeContext,
    request: ExportVolumeRequest,
    sender: &Sender,
) -> Result<(), Status> {
    let title = api::model::data_title(&request.name);
    let snapshot = take_snapshot(node, request).await?;
    if let Some(error) = &snapshot.after_error {
        return Err(Status::failed_precondition(error));
    }
    let folder = snapshot.folders[0].path.clone();
    let mut archive = chunks::produce(move |output| {
        output.buffered(|output| volume_data::archive::pack(&folder, ".", output))
    });
    let forward = async {
        while let Some(chunk) = archive.next().await {
            if sender.send(chunk).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        () = forward => Ok(()),
        error = snapshot.ended(&title) => Err(explain(error)),
    }
}

async fn take_snapshot(
    node: &NodeContext,
    request: ExportVolumeRequest,
) -> Result<Snapshot, Status> {
    let source = Source::Volume(request.name);
    let service = request.command_service.as_ref();
    // A service that is meant to run may start a task at any time, and that would end an export without a copy.
    if request.writers.is_empty() && service.is_none() {
        let at_rest = node.instants.take_at_rest(source.clone()).await;
        if let Some(snapshot) = at_rest.map_err(explain)? {
            return Ok(snapshot);
        }
    }
    let settings = request.options.unwrap_or_default();
    let (options, _dump) =
        Options::of_backup(settings, service, &request.writers).map_err(invalid)?;
    let taken = node.instants.take("export", &[source], options).await;
    taken.map_err(explain)
}

fn explain(error: InstantError) -> Status {
    let fix = match error {
        InstantError::PauseTooLong(..) => " (max_pause and stop in x-backup)",
        InstantError::NoSpace { .. }
        | InstantError::DiskFull(_)
        | InstantError::NoContainer { .. } => {
            "; an export needs no copy and no command while the volume's services are stopped"
        }
        _ => "",
    };
    Status::failed_precondition(format!("{error}{fix}"))
}
