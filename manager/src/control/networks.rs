//! Networks: list, create, remove.

use super::{Change, Control};
use api::message;
use api::model::{ContainerEndpoint, NetworkId, NetworkSpec};
use api::proto::{
    self, CreateNetworkRequest, ListNetworksReply, ListNetworksRequest, NetworkRow,
    RemoveNetworkReply, RemoveNetworkRequest,
};
use api::state::{Holder, Op, State};
use planner::networks::allocated;
use planner::refusal::Refusal;
use planner::{lookup, validate};
use raft_store::WatchEvent;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

/// Time for which a removal waits for tasks that are ending.
const ENDING: Duration = Duration::from_secs(15);

pub async fn list(
    control: &Control,
    request: ListNetworksRequest,
) -> Result<ListNetworksReply, Status> {
    let rows = control
        .read(|state| {
            let mut chosen = Vec::new();
            if request.networks.is_empty() {
                chosen.extend(state.networks().values().cloned());
                chosen.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
            }
            for text in &request.networks {
                chosen.push(lookup::network(state, text)?);
            }
            Ok::<_, Refusal>(chosen.iter().map(|network| row(state, network)).collect())
        })
        .await??;
    Ok(ListNetworksReply { networks: rows })
}

fn row(state: &State, network: &api::model::Network) -> NetworkRow {
    let mut services: Vec<String> = users(state, network.id).collect();
    services.sort();
    let held = state
        .addresses(network.id)
        .map_or(0, api::state::Table::len);
    NetworkRow {
        network: Some(network.into()),
        services,
        addresses: u32::try_from(held).unwrap_or(u32::MAX),
    }
}

/// Returns the names of the services on a network.
pub fn users(state: &State, network: NetworkId) -> impl Iterator<Item = String> {
    lookup::services(state)
        .filter(move |service| {
            service
                .spec
                .template
                .networks
                .iter()
                .any(|on| on.network == network)
        })
        .map(|service| service.spec.name.clone())
}

pub async fn create(
    control: &Control,
    request: CreateNetworkRequest,
) -> Result<proto::Network, Status> {
    let spec = request
        .spec
        .ok_or_else(|| Status::invalid_argument("the request has no network"))?;
    let spec = NetworkSpec::try_from(spec).map_err(Refusal::from)?;
    let mut problems = Vec::new();
    validate::network(&spec, &mut problems);
    if let Some(stack) = &spec.stack {
        problems.push(format!(
            "network {}: only a deploy of stack {stack} can create its networks",
            spec.name
        ));
    }
    if !problems.is_empty() {
        return Err(Refusal::invalid(problems.join("\n")).into());
    }
    let id = NetworkId::random();
    control
        .change(|state, _| {
            if let Some(there) = state.network_by_name(&spec.name) {
                return Err(Refusal::taken(format!(
                    "network {} exists already ({}); remove it first, or use another name",
                    spec.name, there.subnet
                )));
            }
            let network = allocated(state, id, &spec)?;
            Ok(Change {
                ops: vec![Op::CreateNetwork(Box::new(network))],
                answer: (),
            })
        })
        .await?;
    control
        .local
        .handle
        .read(|state| {
            state
                .networks()
                .get(&id)
                .map(|network| proto::Network::from(&**network))
        })
        .ok_or_else(|| Status::not_found(format!("network {} was removed meanwhile", spec.name)))
}

pub async fn remove(
    control: &Control,
    request: RemoveNetworkRequest,
) -> Result<RemoveNetworkReply, Status> {
    let deadline = Instant::now() + ENDING;
    // Subscribed before the state is read, so that no change is missed.
    let mut watcher = control.local.handle.watch();
    let id = control
        .read(|state| lookup::network(state, &request.network))
        .await??
        .id;
    loop {
        let ending = control.local.handle.read(|state| is_only_ending(state, id));
        if !ending {
            break;
        }
        match timeout_at(deadline, watcher.next()).await {
            Ok(WatchEvent::Closed) | Err(_) => break,
            Ok(_) => {}
        }
    }
    control
        .change(|state, _| {
            let Some(network) = state.networks().get(&id) else {
                return Ok(Change { ops: Vec::new(), answer: RemoveNetworkReply {} });
            };
            let name = &network.spec.name;
            let services: Vec<_> = users(state, id).collect();
            if !services.is_empty() {
                return Err(Refusal::first(format!(
                    "network {name} is used by {}; remove {} first",
                    services.join(", "),
                    if services.len() == 1 { "it" } else { "these" }
                )));
            }
            if let Some(container) = network.containers.first() {
                return Err(used_by_container(state, name, container));
            }
            let held = ending(state, id);
            if held > 0 {
                return Err(Refusal::first(message!(
                    "network {name} is still held by {held} task(s) that are ending: {}", holders(state, id).join(", ");
                    "see {command} for a node that is down, or try again" => node_ls()
                )));
            }
            Ok(Change { ops: vec![Op::RemoveNetwork(id)], answer: RemoveNetworkReply {} })
        })
        .await
}

/// Returns whether the network's last tasks are ending and no service uses it.
fn is_only_ending(state: &State, id: NetworkId) -> bool {
    let has_containers = state
        .networks()
        .get(&id)
        .is_some_and(|network| !network.containers.is_empty());
    !has_containers && users(state, id).next().is_none() && ending(state, id) > 0
}

/// Returns the number of a network's addresses, except those of proxies, which leave with it.
fn ending(state: &State, id: NetworkId) -> usize {
    let proxies = state
        .networks()
        .get(&id)
        .map_or(0, |network| network.proxies.len());
    state
        .addresses(id)
        .map_or(0, |held| held.len().saturating_sub(proxies))
}

fn used_by_container(state: &State, network: &str, container: &ContainerEndpoint) -> Refusal {
    let node = state.nodes().get(&container.node);
    Refusal::first(format!(
        "network {network} is used by container {} on {}; stop the container first, or remove the node if it is gone",
        container.names.first().map_or("", String::as_str),
        node.map_or("", |node| &node.description.hostname)
    ))
}

fn holders(state: &State, id: NetworkId) -> Vec<String> {
    let held = state.addresses(id).into_iter().flatten();
    let names = held.filter_map(|(_, holder)| match holder {
        Holder::Task(task) => state.tasks().get(task).map(|task| task.name()),
        Holder::Service(_) | Holder::Container(_) => None,
    });
    names.take(5).collect()
}
