//! This node's membership, for `/_ping` and `/info`. Neither needs a quorum.

use super::cluster;
use super::refusals::{NO_MANAGER, unavailable};
use super::values::{signed, word};
use crate::Api;
use crate::protocol::{ApiError, Result};
use api::convert;
use api::message;
use api::proto::{
    DaemonInfo, GetCaRequest, GetInfoRequest, GetStatusRequest, InspectClusterRequest,
};
use bytes::Bytes;
use docker_types::models::{LocalNodeState, PeerNode, SwarmInfo};
use http::StatusCode;
use rpc::proxy::STALE_HEADER;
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

/// Returns this node, unless it is locked or in no cluster.
pub(crate) async fn check_active(api: &Api) -> Result<DaemonInfo> {
    let node = get(api).await?;
    match state(&node) {
        "locked" => Err(unavailable(
            "Swarm is encrypted and needs to be unlocked before it can be used. This manager is locked; run `docker swarm unlock`",
        )),
        "inactive" => Err(unavailable(format!(
            "{NO_MANAGER} It is in no cluster; run `docker swarm init` or `docker swarm join`"
        ))),
        _ => Ok(node),
    }
}

/// Puts Docker's words before the error of a call that a worker may not make.
pub(crate) fn of_node(node: &DaemonInfo, error: ApiError) -> ApiError {
    match error.status == StatusCode::SERVICE_UNAVAILABLE && !is_manager(node) {
        true => unavailable(format!("{NO_MANAGER} {}", error.message)),
        false => error,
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
pub(crate) async fn info(api: &Api) -> SwarmInfo {
    let node = match get(api).await {
        Ok(node) => node,
        Err(error) => {
            return SwarmInfo {
                local_node_state: Some(LocalNodeState::ERROR),
                error: Some(error.message),
                ..SwarmInfo::default()
            };
        }
    };
    let session = (!node.manager.is_empty()).then(|| peer(&Bytes::new(), &node.manager));
    let mut info = SwarmInfo {
        node_id: Some(id_text(&node.node_id)),
        node_addr: Some(node.advertise_addr.clone()),
        local_node_state: word(state(&node)),
        control_available: Some(is_manager(&node)),
        error: Some(String::new()),
        remote_managers: Some(session.into_iter().collect()),
        ..SwarmInfo::default()
    };
    if is_manager(&node) {
        match tokio::time::timeout(CLUSTER_TIMEOUT, add_cluster(api, &mut info)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => info.error = Some(error.message),
            Err(_) => {
                info.error = Some(
                    message!("the managers don't respond"; "see {command}" => status()).to_string(),
                )
            }
        }
    }
    info
}

fn peer(id: &Bytes, addr: &str) -> PeerNode {
    PeerNode {
        node_id: Some(id_text(id)),
        addr: Some(addr.into()),
    }
}

async fn add_cluster(api: &Api, info: &mut SwarmInfo) -> Result<()> {
    let mut control = api.control();
    let settings = control
        .inspect_cluster(stale(InspectClusterRequest {}))
        .await?;
    let ca = control.get_ca(stale(GetCaRequest {})).await?;
    info.cluster = Some(cluster::show(settings.into_inner(), ca.get_ref())?);
    let status = control
        .get_status(stale(GetStatusRequest {}))
        .await?
        .into_inner();
    let managers = status.managers.iter();
    info.remote_managers = Some(
        managers
            .map(|manager| peer(&manager.node_id, &manager.addr))
            .collect(),
    );
    info.nodes = Some(status.nodes.into());
    info.managers = Some(signed(status.managers.len()));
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
