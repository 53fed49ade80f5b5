//! This node's membership, for `/_ping` and `/info`. Neither needs a quorum.

use super::cluster;
use crate::Api;
use crate::protocol::{ApiError, Result};
use api::convert;
use api::proto::{
    DaemonInfo, GetCaRequest, GetInfoRequest, GetStatusRequest, InspectClusterRequest,
};
use bytes::Bytes;
use http::StatusCode;
use rpc::proxy::STALE_HEADER;
use serde_json::{Value, json};
use std::time::Duration;
use tonic::metadata::MetadataValue;

/// Time after which `/info` leaves out the cluster.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn get(api: &Api) -> Result<DaemonInfo> {
    Ok(api.daemon().get_info(GetInfoRequest {}).await?.into_inner())
}

pub(super) fn is_manager(node: &DaemonInfo) -> bool {
    node.role == "manager" && !node.locked
}

fn state(node: &DaemonInfo) -> &'static str {
    match (node.locked, node.node_id.is_empty()) {
        (true, _) => "locked",
        (false, true) => "inactive",
        (false, false) => "active",
    }
}

/// Returns a node's id as text, which is empty outside a cluster.
pub(super) fn id_text(id: &Bytes) -> String {
    convert::node_id(id)
        .map(|id| id.to_string())
        .unwrap_or_default()
}

/// Returns a refusal with the status that clients expect of a node in the wrong state.
pub(super) fn unavailable(message: &str) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message)
}

/// Refuses a request to a node that is locked or in no cluster.
pub(super) async fn check_active(api: &Api) -> Result<()> {
    match state(&get(api).await?) {
        "locked" => Err(unavailable(
            "this manager is locked; run `docker swarm unlock`",
        )),
        // Scripts search for the first words.
        "inactive" => Err(unavailable(
            "This node is not a swarm manager: it is in no cluster; run `docker swarm init` or `docker swarm join`",
        )),
        _ => Ok(()),
    }
}

/// Returns the header `Swarm` of `/_ping`.
pub(crate) async fn ping_header(api: &Api) -> &'static str {
    match get(api).await {
        Ok(node) if is_manager(&node) => "active/manager",
        Ok(node) if state(&node) == "active" => "active/worker",
        Ok(node) => state(&node),
        Err(_) => "error",
    }
}

/// Returns the object `Swarm` of `/info`.
pub(crate) async fn info(api: &Api) -> Value {
    let node = match get(api).await {
        Ok(node) => node,
        Err(error) => return json!({"LocalNodeState": "error", "Error": error.message}),
    };
    let session = (!node.manager.is_empty()).then(|| json!([{"NodeID": "", "Addr": node.manager}]));
    let mut info = json!({
        "NodeID": id_text(&node.node_id),
        "NodeAddr": node.advertise_addr,
        "LocalNodeState": state(&node),
        "ControlAvailable": is_manager(&node),
        "Error": "",
        "RemoteManagers": session,
    });
    if is_manager(&node) {
        match tokio::time::timeout(CLUSTER_TIMEOUT, add_cluster(api, &mut info)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => info["Error"] = error.message.into(),
            Err(_) => info["Error"] = "the managers don't respond; see `clusterctl status`".into(),
        }
    }
    info
}

async fn add_cluster(api: &Api, info: &mut Value) -> Result<()> {
    let mut control = api.control();
    let settings = control
        .inspect_cluster(stale(InspectClusterRequest {}))
        .await?;
    let ca = control.get_ca(stale(GetCaRequest {})).await?;
    info["Cluster"] = cluster::show(settings.into_inner(), ca.get_ref())?;
    let status = control
        .get_status(stale(GetStatusRequest {}))
        .await?
        .into_inner();
    let managers = status.managers.iter();
    info["RemoteManagers"] = managers
        .map(|manager| json!({"NodeID": id_text(&manager.node_id), "Addr": manager.addr}))
        .collect();
    info["Nodes"] = status.nodes.into();
    info["Managers"] = status.managers.len().into();
    Ok(())
}

/// Returns a request that this manager answers from its own state.
pub(super) fn stale<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request
        .metadata_mut()
        .insert(STALE_HEADER, MetadataValue::from_static("1"));
    request
}
