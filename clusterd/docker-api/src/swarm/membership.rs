//! `docker swarm init`, `join`, `leave` and `unlock`.

use super::cluster::Settings;
use super::fields::Fields;
use super::local_node::{self, id_text, unavailable};
use super::object::{done, present};
use crate::Api;
use crate::protocol::{ApiError, Request, Response, Result, response};
use api::model::Availability;
use api::proto::{
    self, ForceNewClusterRequest, InitRequest, JoinRequest, LeaveRequest, UnlockRequest,
    UpdateNodeRequest,
};

/// End of an address with the default control port.
const PORT_SUFFIX: &str = ":2377";

pub(super) async fn init(api: &Api, mut request: Request) -> Result<Response> {
    let (is_recovery, availability, init) =
        Fields::read("InitRequest", request.value().await?, |f| {
            Ok((
                f.get::<bool>("ForceNewCluster")?,
                f.word::<Availability>("Availability")?,
                read_init(f)?,
            ))
        })?;
    let node = if is_recovery && is_member(api).await? {
        force_new_cluster(api).await?
    } else {
        refuse_member(api).await?;
        id_text(&api.daemon().init(init).await?.into_inner().node_id)
    };
    if availability != Availability::Active {
        let change = UpdateNodeRequest {
            node: node.clone(),
            availability: Some(proto::Availability::from(availability).into()),
            ..UpdateNodeRequest::default()
        };
        api.control().update_node(change).await?;
    }
    Ok(response::json(&node))
}

fn read_init(fields: &mut Fields) -> Result<InitRequest> {
    let settings = fields.object("Spec", Settings::read)?;
    let mut pools: Vec<String> = fields.get("DefaultAddrPool")?;
    if pools.len() > 1 {
        return Err(fields.invalid("DefaultAddrPool", "a cluster has one pool; give only one"));
    }
    // The docker command always sends a size. As in Swarm, it applies only together with a pool.
    let subnet_size = fields.get("SubnetSize")?;
    Ok(InitRequest {
        advertise_addr: read_address(fields)?,
        data_path_port: fields.get("DataPathPort")?,
        subnet_prefix: if pools.is_empty() { 0 } else { subnet_size },
        address_pool: pools.pop().unwrap_or_default(),
        heartbeat_ms: settings.heartbeat_ms.unwrap_or_default(),
        task_history: settings.task_history,
        cert_expiry_ms: settings.cert_expiry_ms.unwrap_or_default(),
        ca_cert_pem: settings.ca.ca_cert_pem,
        ca_key_pem: settings.ca.ca_key_pem,
        autolock: fields.get::<bool>("AutoLockManagers")? || settings.autolock == Some(true),
        ..InitRequest::default()
    })
}

/// Returns the address to advertise, which clients may give as an interface and with a port.
fn read_address(fields: &mut Fields) -> Result<String> {
    let mut host = |key| -> Result<String> {
        let text: String = fields.get(key)?;
        let host = text.strip_suffix(PORT_SUFFIX).unwrap_or(&text);
        Ok(interface_address(host).unwrap_or_else(|| host.to_owned()))
    };
    let (advertise, listen, data) = (
        host("AdvertiseAddr")?,
        host("ListenAddr")?,
        host("DataPathAddr")?,
    );
    if !["", "0.0.0.0", advertise.as_str()].contains(&listen.as_str()) {
        return Err(fields.invalid(
            "ListenAddr",
            "set the address with `clusterd --listen`, and leave it out here",
        ));
    }
    if !data.is_empty() && data != advertise {
        return Err(fields.invalid(
            "DataPathAddr",
            "overlay networks use the advertised address; leave it out",
        ));
    }
    Ok(advertise)
}

fn interface_address(name: &str) -> Option<String> {
    let all = nix::ifaddrs::getifaddrs().ok()?;
    all.filter(|interface| interface.interface_name == name)
        .find_map(|interface| Some(interface.address?.as_sockaddr_in()?.ip().to_string()))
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
        // Scripts search for the first words.
        true => Err(unavailable(
            "This node is already part of a swarm; run `docker swarm leave` first",
        )),
        false => Ok(()),
    }
}

pub(super) async fn join(api: &Api, mut request: Request) -> Result<Response> {
    let (managers, token, advertise_addr) =
        Fields::read("JoinRequest", request.value().await?, |f| {
            if f.word::<Availability>("Availability")? != Availability::Active {
                return Err(f.invalid(
                    "Availability",
                    "a node joins as active; change that afterwards with `docker node update`",
                ));
            }
            Ok((
                f.get::<Vec<String>>("RemoteAddrs")?,
                f.get::<String>("JoinToken")?,
                read_address(f)?,
            ))
        })?;
    refuse_member(api).await?;
    let mut failure = ApiError::invalid("JoinRequest.RemoteAddrs: give the address of a manager");
    for manager in managers {
        let join = JoinRequest {
            token: token.clone(),
            manager,
            advertise_addr: advertise_addr.clone(),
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
    let left = api
        .daemon()
        .leave(LeaveRequest { force })
        .await?
        .into_inner();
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
    let key = Fields::read("UnlockRequest", request.value().await?, |f| {
        f.get("UnlockKey")
    })?;
    api.daemon().unlock(UnlockRequest { key }).await?;
    Ok(done())
}
