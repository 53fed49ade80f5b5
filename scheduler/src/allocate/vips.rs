//! Allocates virtual addresses of services.

use super::{Addresses, Refusal};
use api::model::{EndpointMode, LEVEL_0_4, NetworkId, Service, ServiceSpec, UpdateOrder};
use api::state::{Holder, State};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Returns the address that the user chose on a network.
fn chosen(
    state: &State,
    spec: &ServiceSpec,
    network: NetworkId,
) -> Result<Option<Ipv4Addr>, Refusal> {
    let wanted = spec.addresses.iter().find(|held| held.network == network);
    let Some(addr) = wanted.map(|wanted| wanted.addr) else {
        return Ok(None);
    };
    let held = state.addresses(network).and_then(|held| held.get(&addr));
    let holder = match held {
        None => match state.services().values().find(|it| {
            it.spec.name != spec.name && it.own_addresses().any(|own| Some(own) == wanted)
        }) {
            Some(other) => Some(format!("service {}", other.spec.name)),
            None => return Ok(Some(addr)),
        },
        Some(Holder::Task(id))
            if state
                .tasks()
                .get(id)
                .is_some_and(|it| *it.service_name == spec.name) =>
        {
            return Ok(Some(addr));
        }
        Some(Holder::Task(id)) => state
            .tasks()
            .get(id)
            .map(|task| format!("task {}", task.name())),
        Some(Holder::Container(_)) => Some("a container".to_owned()),
        Some(Holder::Service(id)) => {
            let service = state.services().get(id);
            service.map(|service| format!("service {}", service.spec.name))
        }
    };
    Err(Refusal(format!(
        "service {}: the address {addr} belongs to {}; choose another",
        spec.name,
        holder.unwrap_or_default()
    )))
}

/// Returns true if a service's task gets the chosen address on a network as its own. That needs a single task at a time. The
/// choice lasts, because the address stays in use.
fn is_own(state: &State, spec: &ServiceSpec, network: NetworkId) -> bool {
    let there = state.service_by_name(&spec.name);
    let is_single = spec.mode.replicas().is_some_and(|it| it <= 1)
        && spec.update.order == UpdateOrder::StopFirst;
    spec.addresses.iter().any(|it| it.network == network)
        && ((is_single && state.level() >= LEVEL_0_4)
            || there.is_some_and(|it| it.own_addresses().any(|own| own.network == network)))
}

/// Returns a service's virtual addresses: one on each of its networks in `vip` mode, except where its task
/// has the chosen address itself, and none in `dnsrr` mode. The
/// service keeps the addresses it has, `old`, since clients may have cached them. New ones are those that the user chose, or
/// else free ones.
///
/// # Errors
/// If a network has no free address, or a chosen one belongs to another service or task.
pub fn vips(
    state: &State,
    spec: &ServiceSpec,
    old: &BTreeMap<NetworkId, Ipv4Addr>,
) -> Result<BTreeMap<NetworkId, Ipv4Addr>, Refusal> {
    if spec.endpoint_mode != EndpointMode::Vip {
        return Ok(BTreeMap::new());
    }
    let mut all = BTreeMap::new();
    let mut missing = Vec::new();
    for attachment in &spec.template.networks {
        let addr = match old.get(&attachment.network) {
            Some(addr) => Some(*addr),
            None if is_own(state, spec, attachment.network) => {
                chosen(state, spec, attachment.network)?;
                continue;
            }
            None => chosen(state, spec, attachment.network)?,
        };
        match addr {
            Some(addr) => drop(all.insert(attachment.network, addr)),
            None => missing.push(attachment.network),
        }
    }
    if missing.is_empty() {
        return Ok(all);
    }
    missing.sort_unstable();
    missing.dedup();
    let mut addresses = Addresses::new(state);
    // Only the services on these networks and their tasks: the cluster may have many more.
    let is_on_missing = |service: &&Service| {
        service
            .spec
            .template
            .networks
            .iter()
            .any(|on| missing.binary_search(&on.network).is_ok())
    };
    let neighbours: Vec<&Service> = state
        .services()
        .values()
        .map(AsRef::as_ref)
        .filter(is_on_missing)
        .collect();
    let tasks = neighbours
        .iter()
        .flat_map(|s| state.tasks_of_service(s.id))
        .map(AsRef::as_ref);
    addresses.add_history(neighbours.iter().copied(), tasks);
    for network in missing {
        let addr = addresses
            .take(network, None)
            .map_err(|refusal| Refusal(format!("service {}: {refusal}", spec.name)))?;
        all.insert(network, addr);
    }
    Ok(all)
}
