//! Addresses of the nodes' own containers on attachable networks.

use super::{Change, Control};
use api::convert;
use api::model::{NodeId, Role};
use api::proto::{AddressClaim, AddressGrant, ClaimAddressesReply, ClaimAddressesRequest};
use api::state::State;
use planner::refusal::Refusal;
use rpc::auth::Origin;
use scheduler::allocate::{self, Claim};
use tonic::{Request, Status};

/// Maximum number of addresses of one node's containers.
const CLAIMS_MAX: usize = 1_024;

/// Replaces the addresses of the node that the call comes from.
pub async fn claim(
    control: &Control,
    request: Request<ClaimAddressesRequest>,
) -> Result<ClaimAddressesReply, Status> {
    let origin = request.extensions().get::<Origin>();
    let Some(node) = origin.and_then(|origin| origin.node) else {
        return Err(Status::unauthenticated("only a node can claim addresses"));
    };
    let claims = request.into_inner().claims;
    if claims.len() > CLAIMS_MAX {
        return Err(Status::invalid_argument(format!(
            "a node's containers can have at most {CLAIMS_MAX} addresses on overlay networks"
        )));
    }
    let claims: Vec<Claim> = claims.into_iter().map(parse).collect::<Result<_, _>>()?;
    control
        .change(|state, _| change(state, node, &claims))
        .await
}

fn parse(claim: AddressClaim) -> Result<Claim, Refusal> {
    Ok(Claim {
        network: convert::network_id(&claim.network)?,
        container: convert::task_id(&claim.container)?,
        addr: claim.addr.map(Into::into),
        names: claim.names,
    })
}

fn change(
    state: &State,
    node: NodeId,
    claims: &[Claim],
) -> Result<Change<ClaimAddressesReply>, Refusal> {
    let (results, ops) = allocate::containers(state, node, claims);
    // A manager of an earlier release would end at the operation.
    let mut managers = state
        .nodes()
        .values()
        .filter(|node| [node.cert.role, node.spec.role].contains(&Role::Manager));
    if !ops.is_empty()
        && let Some(old) = managers.find(|node| !node.description.stores_containers)
    {
        return Err(Refusal::first(format!(
            "containers can't join overlay networks while manager {} runs an earlier version; upgrade clusterd there",
            old.description.hostname
        )));
    }
    let grants = results.into_iter().map(|result| AddressGrant {
        addr: result.as_ref().ok().map(|addr| u32::from(*addr)),
        refusal: result
            .err()
            .map(|refusal| refusal.to_string())
            .unwrap_or_default(),
    });
    Ok(Change {
        ops,
        answer: ClaimAddressesReply {
            grants: grants.collect(),
        },
    })
}
