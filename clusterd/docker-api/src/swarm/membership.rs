//! `docker swarm init`, `join`, `leave` and `unlock`.

use super::local_node::{self, id_text};
use super::object::{done, present};
use super::refusals::unavailable;
use super::values::word;
use super::{addresses, settings};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response, typed};
use api::model::Availability;
use api::proto::{
    self, ForceNewClusterRequest, InitRequest, JoinRequest, LeaveRequest, UnlockRequest,
    UpdateNodeRequest,
};
use docker_types::models::{SwarmJoinRequest, SwarmUnlockRequest};
use docker_types::swarm::{self as docker, NodeOptions};
use tonic::Code;

/// Swarm's prefix length of subnets, which the docker command sends unless the user gives another.
const SWARM_SUBNET_SIZE: u32 = 24;

pub(super) async fn init(api: &Api, mut request: Request) -> Result<Response> {
    let body = request.value().await?;
    let (body, options): (docker::InitRequest, NodeOptions) = (typed(&body)?, typed(&body)?);
    let node = if body.force_new_cluster && is_member(api).await? {
        force_new_cluster(api).await?
    } else {
        refuse_member(api).await?;
        let init = read_init(body, &options)?;
        id_text(&api.daemon().init(init).await?.into_inner().node_id)
    };
    if let availability @ Some(_) = availability(&options) {
        let change = UpdateNodeRequest {
            node: node.clone(),
            availability,
            ..UpdateNodeRequest::default()
        };
        api.control().update_node(change).await?;
    }
    Ok(response::json(&node))
}

/// Returns the number of a node's first availability, unless that is active.
fn availability(options: &NodeOptions) -> Option<i32> {
    let given = word::<Availability>(options.availability)
        .filter(|given| *given != Availability::Active)?;
    Some(proto::Availability::from(given).into())
}

fn read_init(body: docker::InitRequest, options: &NodeOptions) -> Result<InitRequest> {
    let (settings, addresses) = (settings::read(body.spec, "")?, addresses::read(options)?);
    let subnet_prefix = match (body.subnet_size, body.default_addr_pool.is_empty()) {
        // The user gave neither, so the cluster's larger default applies.
        (0 | SWARM_SUBNET_SIZE, true) => 0,
        (0, false) => SWARM_SUBNET_SIZE,
        (size, _) => size,
    };
    let mut pools = body.default_addr_pool.into_iter();
    Ok(InitRequest {
        advertise_addr: addresses.advertise,
        listen_addr: addresses.listen,
        data_path_port: body.data_path_port,
        subnet_prefix,
        address_pool: pools.next().unwrap_or_default(),
        more_address_pools: pools.collect(),
        heartbeat_ms: settings.heartbeat_ms.unwrap_or_default(),
        task_history: settings.task_history,
        cert_expiry_ms: settings.cert_expiry_ms.unwrap_or_default(),
        ca_cert_pem: settings.ca.ca_cert_pem,
        ca_key_pem: settings.ca.ca_key_pem,
        autolock: body.auto_lock_managers || settings.autolock == Some(true),
        docker_tuning: settings.tuning,
        // Swarm's workers can't read the cluster's state either.
        strict_workers: true,
        ..InitRequest::default()
    })
}

async fn force_new_cluster(api: &Api) -> Result<String> {
    let mut steps = api
        .daemon()
        .force_new_cluster(ForceNewClusterRequest {})
        .await?
        .into_inner();
    loop {
        if let Some(done) = present(steps.message().await?)?.done {
            return Ok(id_text(&done.node_id));
        }
    }
}

async fn is_member(api: &Api) -> Result<bool> {
    let node = local_node::get(api).await?;
    Ok(node.locked || !node.node_id.is_empty())
}

async fn refuse_member(api: &Api) -> Result<()> {
    match is_member(api).await? {
        true => Err(unavailable(
            "This node is already part of a swarm. Run `docker swarm leave` first",
        )),
        false => Ok(()),
    }
}

pub(super) async fn join(api: &Api, mut request: Request) -> Result<Response> {
    let body = request.value().await?;
    let (body, options): (SwarmJoinRequest, NodeOptions) = (typed(&body)?, typed(&body)?);
    refuse_member(api).await?;
    let addresses = addresses::read(&options)?;
    let mut failure = ApiError::invalid("RemoteAddrs: give the address of a manager");
    for manager in body.remote_addrs.unwrap_or_default() {
        let join = JoinRequest {
            token: body.join_token.clone().unwrap_or_default(),
            manager,
            advertise_addr: addresses.advertise.clone(),
            listen_addr: addresses.listen.clone(),
            availability: availability(&options),
            ..JoinRequest::default()
        };
        match join_at(api, join).await {
            Ok(()) => return Ok(done()),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn join_at(api: &Api, request: JoinRequest) -> Result<()> {
    let mut steps = api.daemon().join(request).await?.into_inner();
    while present(steps.message().await?)?.done.is_none() {}
    Ok(())
}

pub(super) async fn leave(api: &Api, request: Request) -> Result<Response> {
    if !is_member(api).await? {
        return Err(unavailable("This node is not part of a swarm"));
    }
    let force = request.flag("force");
    let is_manager = local_node::get(api).await?.role == "manager";
    let left = match api.daemon().leave(LeaveRequest { force }).await {
        Err(status) if is_manager && !force && status.code() == Code::FailedPrecondition => {
            return Err(unavailable(format!(
                "You are attempting to leave the swarm on a node that is participating as a manager: {}",
                status.message()
            )));
        }
        left => left?.into_inner(),
    };
    // Docker's response has no place for a warning.
    for warning in left
        .problems
        .iter()
        .map(String::as_str)
        .chain(left.advice.lines())
    {
        tracing::warn!("after leaving the cluster: {warning}");
    }
    Ok(done())
}

pub(super) async fn unlock(api: &Api, mut request: Request) -> Result<Response> {
    let body: SwarmUnlockRequest = request.json().await?;
    let key = body.unlock_key.unwrap_or_default();
    api.daemon().unlock(UnlockRequest { key }).await?;
    Ok(done())
}
