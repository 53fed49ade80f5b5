//! Lists and removes the named volumes of this node.

use crate::node_context::NodeContext;
use crate::volumes::{VolumeError, VolumeInfo};
use api::proto::{
    AgentRemoveVolumeRequest, AgentVolumesReply, AgentVolumesRequest, RemoveVolumeReply, Volume,
};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::Status;

/// Time for which a removal waits for containers that are just being removed. The managers have checked that no other task
/// uses the volume.
const ENDING: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(100);

pub(super) async fn list(
    node: &NodeContext,
    request: AgentVolumesRequest,
) -> Result<AgentVolumesReply, Status> {
    let volumes = node.volumes.clone();
    let listed = tokio::task::spawn_blocking(move || match request.without_sizes {
        true => volumes.list_without_sizes(&request.names),
        false => volumes.list(&request.names),
    })
    .await;
    let mut listed = listed.map_err(|error| Status::internal(error.to_string()))?;
    for volume in &mut listed {
        volume.size = volume.size.or_else(|| node.disk.volume_bytes(&volume.name));
    }
    Ok(AgentVolumesReply {
        volumes: listed.into_iter().map(convert).collect(),
    })
}

pub(super) async fn remove(
    node: &NodeContext,
    request: AgentRemoveVolumeRequest,
) -> Result<RemoveVolumeReply, Status> {
    let deadline = Instant::now() + ENDING;
    let removed = loop {
        let (volumes, name) = (node.volumes.clone(), request.name.clone());
        let removed = tokio::task::spawn_blocking(move || volumes.remove(&name)).await;
        match removed.map_err(|error| Status::internal(error.to_string()))? {
            Err(VolumeError::InUse { .. }) if Instant::now() < deadline => sleep(RETRY).await,
            removed => break removed,
        }
    };
    let size = removed?;
    Ok(RemoveVolumeReply {
        node: node.hostname.clone(),
        size,
    })
}

fn convert(volume: VolumeInfo) -> Volume {
    Volume {
        name: volume.name,
        mountpoint: volume.mountpoint.display().to_string(),
        created_at: volume.record.created_at,
        options: volume.record.shown_options(),
        labels: volume.record.labels,
        driver: volume.record.plugin,
        size: volume.size,
    }
}
