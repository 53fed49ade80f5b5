//! Gives a new network its subnets and its id.

use crate::refusal::Refusal;
use api::model::{NetworkId, NetworkSpec, Node, Role};
use api::state::State;
use ipnet::{Ipv4Net, Ipv6Net};

/// Returns the reason why settings of this release can't be used yet, if a manager runs an earlier one.
pub fn old_manager(state: &State) -> Option<String> {
    let is_old = |node: &&std::sync::Arc<Node>| {
        let known = &node.description;
        let reports = !known.encryption_key.is_empty() || !known.encryption_problem.is_empty();
        node.cert.role == Role::Manager && !reports
    };
    let old = state.nodes().values().find(is_old)?;
    Some(format!(
        "manager {} runs an earlier version; upgrade clusterd there first, or remove that node",
        old.description.hostname
    ))
}

/// Returns a network with an allocated VNI and subnet.
pub fn allocated(
    state: &State,
    id: NetworkId,
    spec: &NetworkSpec,
) -> Result<api::model::Network, Refusal> {
    // A manager of an earlier release would forget the setting, and let nodes send in plain text.
    if spec.encrypted
        && let Some(old) = old_manager(state)
    {
        return Err(Refusal::first(format!(
            "network {}: encryption: {old}",
            spec.name
        )));
    }
    let others = state.networks().values();
    let taken = others.filter_map(|other| Some((other, other.ipv6_subnet()?)));
    let overlaps = |net: Ipv6Net| {
        let own = spec.subnet6.filter(|_| spec.ipv6);
        own.is_some_and(|own| own.contains(&net) || net.contains(&own))
    };
    if let Some((other, net)) = taken.into_iter().find(|(_, net)| overlaps(*net)) {
        return Err(Refusal::taken(format!(
            "network {}: its IPv6 subnet overlaps {net} of network {}; choose another, or none to get a free one",
            spec.name, other.spec.name
        )));
    }
    let (vni, subnet) = {
        let nodes = || state.nodes().values();
        let addrs: Vec<Ipv4Net> = nodes().map(|node| node.addr.into()).collect();
        let routes = nodes().flat_map(|node| &node.description.routes);
        let routes: Vec<Ipv4Net> = routes.copied().collect();
        scheduler::allocate::network(state, spec, &addrs, &routes)?
    };
    let mut spec = spec.clone();
    if state.level() < api::model::LEVEL_0_2 {
        spec.docker_form.clear();
    }
    Ok(api::model::Network {
        id,
        meta: api::model::Meta::default(),
        spec,
        vni,
        containers: Vec::new(),
        proxies: Vec::new(),
        subnet,
    })
}
