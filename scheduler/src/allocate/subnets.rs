//! Allocates subnets of new networks.

use super::{Refusal, vnis};
use api::model::{ClusterSpec, NetworkSpec, SPARE_GATEWAY_POOL};
use api::state::State;
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Longest prefix of a network: it has room for the gateway and five tasks or services.
const PREFIX_MAX: u8 = 29;
/// Prefix length of the private network that a node is assumed to be part of. A cloud's network usually has this size,
/// and a node reaches its other subnets by the default route.
const SURROUNDINGS_PREFIX: u8 = 16;

/// Returns the VNI and the subnet of a new network. The subnet is the one that the spec requests, or else the highest
/// free one of the cluster's address pool, because other networks mostly begin at the low end. It overlaps no other
/// network, not the gateway pool, and none of `nodes`, the nodes' addresses. As far as the pool has room, a chosen subnet
/// also avoids `routes`, which nodes have to other networks, and the /16 around each address and route.
///
/// # Errors
/// If the requested subnet is taken or too small, or the pool or the VNIs are used up.
pub fn network(
    state: &State,
    spec: &NetworkSpec,
    nodes: &[Ipv4Net],
    routes: &[Ipv4Net],
) -> Result<(u32, Ipv4Net), Refusal> {
    let subnet = match spec.subnet {
        Some(subnet) => check_requested(state, &spec.name, subnet, nodes)?,
        None => choose(state, &spec.name, nodes, routes)?,
    };
    Ok((vnis::lowest_free(state, &spec.name)?, subnet))
}

fn choose(
    state: &State,
    name: &str,
    nodes: &[Ipv4Net],
    routes: &[Ipv4Net],
) -> Result<Ipv4Net, Refusal> {
    let all = [nodes, routes].concat();
    let around = |nets: &[Ipv4Net]| -> Vec<Ipv4Net> {
        let wide = |net: &Ipv4Net| {
            Ipv4Net::new_assert(net.addr(), net.prefix_len().min(SURROUNDINGS_PREFIX))
        };
        nets.iter().map(wide).chain([SPARE_GATEWAY_POOL]).collect()
    };
    last_free(state, name, &around(&all))
        .or_else(|_| last_free(state, name, &all))
        .or_else(|_| last_free(state, name, &around(nodes)))
        .or_else(|_| last_free(state, name, nodes))
}

fn overlaps(a: &Ipv4Net, b: &Ipv4Net) -> bool {
    a.contains(b) || b.contains(a)
}

fn check_requested(
    state: &State,
    name: &str,
    subnet: Ipv4Net,
    nodes: &[Ipv4Net],
) -> Result<Ipv4Net, Refusal> {
    let subnet = subnet.trunc();
    if subnet.prefix_len() > PREFIX_MAX {
        return Err(Refusal(format!(
            "network {name}: the subnet {subnet} is too small; choose a /{PREFIX_MAX} or larger"
        )));
    }
    if let Some(other) = state
        .networks()
        .values()
        .find(|n| overlaps(&n.subnet, &subnet))
    {
        return Err(Refusal(format!(
            "network {name}: the subnet {subnet} overlaps {} of network {}; choose another, or none to \
             get a free one",
            other.subnet, other.spec.name
        )));
    }
    if let Some(node) = nodes.iter().find(|node| overlaps(node, &subnet)) {
        return Err(Refusal(format!(
            "network {name}: the subnet {subnet} contains the address {} of a node; choose another, or none to \
             get a free one",
            node.addr()
        )));
    }
    let gateways = state.cluster().and_then(|c| c.spec.gateway_pool);
    if let Some(pool) = gateways.filter(|pool| overlaps(pool, &subnet)) {
        return Err(Refusal(format!(
            "network {name}: the subnet {subnet} overlaps the cluster's gateway pool {pool}; choose another, or none \
             to get a free one"
        )));
    }
    Ok(subnet)
}

fn last_free(state: &State, name: &str, used: &[Ipv4Net]) -> Result<Ipv4Net, Refusal> {
    let defaults = ClusterSpec::default();
    let settings = state.cluster().map_or(&defaults, |cluster| &cluster.spec);
    let of_pool = |pool| last_free_in(state, settings, pool, name, used);
    let more = settings.more_address_pools.iter();
    more.fold(of_pool(settings.address_pool), |found, pool| {
        found.or_else(|_| of_pool(*pool))
    })
}

fn last_free_in(
    state: &State,
    settings: &ClusterSpec,
    pool: Ipv4Net,
    name: &str,
    used: &[Ipv4Net],
) -> Result<Ipv4Net, Refusal> {
    let prefix = settings.subnet_prefix;
    if prefix > PREFIX_MAX || prefix < pool.prefix_len() {
        return Err(Refusal(format!(
            "network {name}: the cluster's address pool {pool} can't be divided into subnets of /{prefix}; choose a \
             --subnet, or set a subnet prefix between /{} and /{PREFIX_MAX}",
            pool.prefix_len()
        )));
    }
    let number = |addr: Ipv4Addr| u64::from(u32::from(addr));
    let mut taken: Vec<(u64, u64)> = state
        .networks()
        .values()
        .map(|n| n.subnet)
        .chain(used.iter().copied())
        .chain(settings.gateway_pool)
        .map(|net| (number(net.broadcast()), number(net.network())))
        .collect();
    taken.sort_unstable();
    let size = 1u64 << (32 - u32::from(prefix));
    // The first address after the subnet.
    let mut end = number(pool.broadcast()) + 1;
    for (last, first) in taken.into_iter().rev() {
        if last + size < end {
            break;
        }
        // The next aligned subnet below this one.
        end = end.min(first / size * size);
    }
    let subnet = end
        .checked_sub(size)
        .filter(|start| *start >= number(pool.network()))
        .and_then(|start| u32::try_from(start).ok().map(Ipv4Addr::from));
    subnet.and_then(|base| Ipv4Net::new(base, prefix).ok()).ok_or_else(|| {
        Refusal(format!(
            "network {name}: the address pool {pool} has no free /{prefix} left ({} networks); choose a --subnet, or \
             remove unused networks",
            state.networks().len()
        ))
    })
}
