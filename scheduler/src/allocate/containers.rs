//! Allocates addresses for a node's own containers on attachable networks.

use super::{Refusal, addresses::bounds};
use api::model::{ContainerEndpoint, Network, NetworkId, NodeId, TaskId, proxy_endpoint};
use api::state::{Op, State};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Maximum number of names of one container on a network.
const NAMES_MAX: usize = 32;
/// Maximum length of a DNS name in bytes.
const NAME_LEN_MAX: usize = 253;

/// Request for the address of one container on one network.
#[derive(Debug, Clone)]
pub struct Claim {
    pub network: NetworkId,
    pub container: TaskId,
    /// Absent for the container's current address, or else a free one.
    pub addr: Option<Ipv4Addr>,
    pub names: Vec<String>,
}

/// Returns the result of each claim, and the operations after which the node holds exactly the granted addresses.
#[must_use]
pub fn containers(
    state: &State,
    node: NodeId,
    claims: &[Claim],
) -> (Vec<Result<Ipv4Addr, Refusal>>, Vec<Op>) {
    let mut granted: BTreeMap<NetworkId, Vec<ContainerEndpoint>> = BTreeMap::new();
    let grant = |claim: &Claim| {
        let network = admitting_network(state, claim)?;
        let granted = granted.entry(network.id).or_default();
        let addr = address(state, network, node, claim, granted)
            .map_err(|reason| Refusal(format!("network {}: {reason}", network.spec.name)))?;
        granted.push(ContainerEndpoint {
            id: claim.container,
            node,
            addr,
            names: claim.names.clone(),
        });
        Ok(addr)
    };
    let results = claims.iter().map(grant).collect();
    let ops = state.networks().values().filter_map(|network| {
        let containers = granted.remove(&network.id).unwrap_or_default();
        let held = network.containers.iter().filter(|held| held.node == node);
        held.ne(&containers).then_some(Op::SetContainers {
            network: network.id,
            node,
            containers,
        })
    });
    (results, ops.collect())
}

fn admitting_network<'a>(state: &'a State, claim: &Claim) -> Result<&'a Network, Refusal> {
    let Some(network) = state.networks().get(&claim.network) else {
        return Err(Refusal(format!("network {} not found", claim.network)));
    };
    let name = &network.spec.name;
    if !network.spec.attachable {
        return Err(Refusal(format!(
            "network {name} is not manually attachable; create it with --attachable"
        )));
    }
    let fits = |name: &String| (1..=NAME_LEN_MAX).contains(&name.len());
    if !(1..=NAMES_MAX).contains(&claim.names.len()) || !claim.names.iter().all(fits) {
        return Err(Refusal(format!(
            "network {name}: a container has 1 to {NAMES_MAX} names and aliases of 1 to {NAME_LEN_MAX} bytes"
        )));
    }
    Ok(network)
}

fn address(
    state: &State,
    network: &Network,
    node: NodeId,
    claim: &Claim,
    granted: &[ContainerEndpoint],
) -> Result<Ipv4Addr, String> {
    let id = claim.container;
    let current = network.containers.iter().find(|held| held.id == id);
    if current.is_some_and(|held| held.node != node)
        || state.tasks().contains_key(&id)
        || state.nodes().keys().any(|node| proxy_endpoint(*node) == id)
        || granted.iter().any(|other| other.id == id)
    {
        return Err(format!("another container has the id {id}"));
    }
    if let Some(current) = current.filter(|held| claim.addr.is_none_or(|addr| addr == held.addr)) {
        return Ok(current.addr);
    }
    let held = state.addresses(network.id);
    let fixed = state.services().values().flat_map(|it| it.own_addresses());
    let fixed = Vec::from_iter(
        fixed
            .filter(|it| it.network == network.id)
            .map(|it| it.addr),
    );
    let is_free = |addr: &Ipv4Addr| {
        !fixed.contains(addr)
            && !held.is_some_and(|held| held.contains_key(addr))
            && !network.spec.reserved.contains(addr)
            && granted.iter().all(|other| other.addr != *addr)
    };
    let subnet = network.subnet;
    match claim.addr {
        Some(addr) if addr <= subnet.network() || addr >= subnet.broadcast() => {
            Err(format!("{addr} is not a host address of {subnet}"))
        }
        Some(addr) if is_free(&addr) => Ok(addr),
        Some(addr) => Err(format!("address {addr} is already in use; choose another")),
        None => {
            // From the end, because the scheduler allocates from the start at the same time.
            let (first, last) = bounds(network);
            let free = (first..=last).rev().map(Ipv4Addr::from).find(is_free);
            free.ok_or_else(|| format!("{subnet} has no free address"))
        }
    }
}
