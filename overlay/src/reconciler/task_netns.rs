//! Sets up, changes and removes the namespace of one task. Jobs of different tasks run in parallel.

use super::{
    context::Context,
    network_netns::{NetworkNamespaces, NetworkNs},
    shared_link::{remove_port_rules, set_up_shared_link},
};
use crate::{
    Error, Result, TaskId,
    linux::{
        NftSocket, Ns, ResolverSockets, Rtnl, blocking, configure_container_netns, create_link,
        delete_link, delete_link_in_parallel, link_exists, read_task, route_veth, set_addr,
        set_gateway_route, set_mtu, set_sysctl,
    },
    plan::{
        BRIDGE, LinkState, NodeState, PeerNs, RouteFallback, TaskNetState, TaskOp, diff_task,
        gateway_of,
    },
};
use std::{
    net::Ipv4Addr,
    os::fd::OwnedFd,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

/// Time that the kernel gets to remove a namespace's links, before they are deleted one by one.
const LINK_REMOVAL_TIMEOUT: Duration = Duration::from_millis(400);

/// A task's namespace, set up, with its open sockets.
#[derive(Debug)]
pub(super) struct TaskNetns {
    pub ns: Ns,
    pub nft: NftSocket,
    pub sockets: ResolverSockets,
    pub state: TaskNetState,
}

/// Input of [`set_up_task_netns`].
#[derive(Debug)]
pub(super) struct TaskNetnsRequest {
    pub id: TaskId,
    pub desired: TaskNetState,
    /// Networks that the task's links lead to.
    pub networks: NetworkNamespaces,
    /// Resolver sockets of an adopted container.
    pub adopted: Option<Vec<OwnedFd>>,
}

/// Creates or completes a task's namespace. On failure, removes the namespace only if this call created it.
pub(super) async fn set_up_task_netns(
    context: &Context,
    request: TaskNetnsRequest,
) -> Result<TaskNetns> {
    let path = context.task_path(&request.id);
    let (rt, netns_path) = (tokio::runtime::Handle::current(), path.clone());
    let adopted = request.adopted;
    let opened = blocking(move || open_or_create(&netns_path, adopted, &rt)).await?;
    let (created, rtnl) = (opened.created, opened.rtnl);
    let mut netns = TaskNetns {
        ns: opened.ns,
        nft: opened.nft,
        sockets: opened.sockets,
        state: request.desired,
    };
    let completed = complete(context, &request.networks, &rtnl, &mut netns, created).await;
    drop(rtnl);
    match completed {
        Ok(()) => Ok(netns),
        Err(e) if created => {
            let state = netns.state.clone();
            drop(netns);
            if let Err(undo) = remove_task_netns(context, &path, &state, &request.networks).await {
                tracing::warn!(task = %request.id, error = %undo, "undoing a failed attachment");
            }
            Err(e)
        }
        Err(e) => Err(e),
    }
}

struct Opened {
    created: bool,
    ns: Ns,
    rtnl: Rtnl,
    nft: NftSocket,
    sockets: ResolverSockets,
}

fn open_or_create(
    path: &Path,
    adopted: Option<Vec<OwnedFd>>,
    rt: &tokio::runtime::Handle,
) -> Result<Opened> {
    let open_nft = || NftSocket::open().map_err(Error::io("opening a netfilter socket"));
    if let Ok(ns) = Ns::open(path) {
        let (rtnl, nft, sockets) = ns.run(|| {
            let sockets = match adopted {
                Some(fds) if !fds.is_empty() => ResolverSockets::from_fds(fds)?,
                _ => ResolverSockets::bind_here()?,
            };
            Ok((Rtnl::open_here(rt)?, open_nft()?, sockets))
        })?;
        return Ok(Opened {
            created: false,
            ns,
            rtnl,
            nft,
            sockets,
        });
    }
    // A power failure leaves a file without a mount.
    Ns::unmount(path)?;
    let (ns, (rtnl, nft, sockets)) = Ns::create(path, || {
        configure_container_netns()?;
        Ok((
            Rtnl::open_here(rt)?,
            open_nft()?,
            ResolverSockets::bind_here()?,
        ))
    })?;
    Ok(Opened {
        created: true,
        ns,
        rtnl,
        nft,
        sockets,
    })
}

/// Applies the difference between the namespace's actual and desired state.
async fn complete(
    context: &Context,
    networks: &NetworkNamespaces,
    rtnl: &Rtnl,
    netns: &mut TaskNetns,
    created: bool,
) -> Result<()> {
    let desired = &netns.state;
    let (actual, peers) = if created {
        (TaskNetState::default(), NodeState::default())
    } else {
        (
            read_task(rtnl, desired).await?,
            existing_peers(context, networks, desired).await?,
        )
    };
    for op in diff_task(desired, &actual, &peers) {
        match op {
            TaskOp::Vips(change) => netns
                .nft
                .change_vips(&change)
                .map_err(Error::io("setting a task's virtual addresses"))?,
            TaskOp::SetRouteFallback(fallback) => set_route_fallback(&netns.nft, &fallback)?,
            op => change_task(context, networks, rtnl, &netns.ns, &op).await?,
        }
    }
    Ok(())
}

/// Returns a node state with only those other ends of the desired links that exist. Leaves out the host's end of a shared
/// link, so that its rules are written again: an earlier daemon may have ended before it wrote them.
async fn existing_peers(
    context: &Context,
    networks: &NetworkNamespaces,
    desired: &TaskNetState,
) -> Result<NodeState> {
    let mut peers = NodeState::default();
    for link in desired.links.values() {
        match link.peer_ns {
            PeerNs::Host => {
                if link_exists(&context.rtnl, &link.peer).await? {
                    peers.host.veths.insert(link.peer.clone(), None);
                }
            }
            PeerNs::Network(vni) => {
                if let Some(network) = networks.get(&vni)
                    && link_exists(&network.rtnl, &link.peer).await?
                {
                    let ports = &mut peers.networks.entry(vni).or_default().ports;
                    ports.insert(link.peer.clone(), true);
                }
            }
        }
    }
    Ok(peers)
}

/// Makes one change in a task's namespace. Ignores changes of rules, which need the task's nftables socket.
pub(super) async fn change_task(
    context: &Context,
    networks: &NetworkNamespaces,
    rtnl: &Rtnl,
    ns: &Ns,
    op: &TaskOp,
) -> Result<()> {
    match op {
        TaskOp::CreateLink(name, link) => connect(context, networks, rtnl, ns, name, link).await,
        TaskOp::SetAddr(name, addr) => set_addr(rtnl, name, *addr).await,
        TaskOp::SetMtu(name, link) => {
            let peer: &Rtnl = match link.peer_ns {
                PeerNs::Host => &context.rtnl,
                PeerNs::Network(vni) => &network(networks, vni)?.rtnl,
            };
            set_mtu(peer, &link.peer, link.mtu).await?;
            set_mtu(rtnl, name, link.mtu).await
        }
        TaskOp::ShareLink(shared) => {
            set_up_shared_link(context, network(networks, shared.vni)?, rtnl, shared).await?;
            route_host_end(context, &shared.host_veth, shared.outer).await
        }
        TaskOp::SetGateway(name, via) => set_gateway_route(rtnl, name, *via).await,
        TaskOp::SetRouteFallback(_) | TaskOp::Vips(_) => Ok(()),
    }
}

pub(super) fn set_route_fallback(nft: &NftSocket, fallback: &RouteFallback) -> Result<()> {
    nft.set_route_fallback(fallback)
        .map_err(Error::io("setting a task's rules for routes"))
}

fn network(networks: &NetworkNamespaces, vni: u32) -> Result<&Arc<NetworkNs>> {
    let found = networks.get(&vni);
    found.ok_or_else(|| Error::not_found(format!("the namespace of vni {vni}")))
}

/// Links a task's namespace to the host or to a network.
async fn connect(
    context: &Context,
    networks: &NetworkNamespaces,
    rtnl: &Rtnl,
    ns: &Ns,
    name: &str,
    link: &LinkState,
) -> Result<()> {
    match link.peer_ns {
        PeerNs::Host => {
            create_link(&context.rtnl, None, rtnl, ns, name, link).await?;
            let addr = link.addr.map_or(Ipv4Addr::UNSPECIFIED, |net| net.addr());
            route_host_end(context, &link.peer, addr).await
        }
        PeerNs::Network(vni) => {
            let network = network(networks, vni)?;
            create_link(&network.rtnl, Some(BRIDGE), rtnl, ns, name, link).await
        }
    }
}

/// Lets connections from 127.0.0.1 use the host's ends of gateway links, and closes them to IPv6, for which no rules exist.
pub(super) async fn configure_host_ends(context: &Context, veths: Vec<String>) -> Result<()> {
    let set = move || {
        for veth in veths {
            set_sysctl(&format!("ipv4/conf/{veth}/route_localnet"), "1");
            set_sysctl(&format!("ipv6/conf/{veth}/disable_ipv6"), "1");
        }
    };
    context.thread.run(set).await
}

/// Routes a task's address to the host's end of its gateway link.
pub(super) async fn route_host_end(context: &Context, veth: &str, addr: Ipv4Addr) -> Result<()> {
    configure_host_ends(context, vec![veth.to_owned()]).await?;
    let own = gateway_of(context.params.pool);
    route_veth(&context.rtnl, veth, own, addr).await
}

/// Removes a task's namespace and its links. Continues past errors, and removes the links even if a process still
/// holds the namespace.
///
/// The namespace is unmounted first, because the kernel removes the links of many namespaces in one batch. Deleting a
/// single link waits for all processors.
pub(super) async fn remove_task_netns(
    context: &Context,
    path: &Path,
    state: &TaskNetState,
    networks: &NetworkNamespaces,
) -> Result<()> {
    let mut errors = Vec::new();
    if let Err(e) = Ns::unmount(path) {
        errors.push(e);
    }
    if let Some(shared) = &state.shared_link {
        if let Some(network) = networks.get(&shared.vni) {
            errors.extend(remove_port_rules(network, &shared.port).await.err());
        }
        let deleted = delete_link_in_parallel(&context.host, &shared.host_veth).await;
        errors.extend(deleted.err());
    }
    let until = Instant::now() + LINK_REMOVAL_TIMEOUT;
    for link in state.links.values() {
        let rtnl = match link.peer_ns {
            PeerNs::Host => &context.rtnl,
            PeerNs::Network(vni) => match networks.get(&vni) {
                Some(network) => &network.rtnl,
                None => continue,
            },
        };
        while Instant::now() < until && matches!(link_exists(rtnl, &link.peer).await, Ok(true)) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        if let Err(e) = delete_link(rtnl, &link.peer).await {
            errors.push(e);
        }
    }
    Error::all(errors)
}
