//! Changes links, addresses, routes and neighbours. Each function sends one or a few netlink messages.

use super::{
    blocking::blocking,
    netns::Ns,
    rtnl::{Rtnl, is_errno},
    sysctl::set_sysctl,
};
use crate::{
    Error, Result,
    plan::{BRIDGE, LinkState, Mac, VXLAN, Vxlan, peer_mac},
};
use futures_util::TryStreamExt;
use ipnet::{Ipv4Net, Ipv6Net};
use netlink_packet_route::{
    AddressFamily,
    link::{InfoData, InfoKind, InfoVeth, LinkMessage},
    neighbour::{NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage},
    route::{RouteProtocol, RouteScope},
};
use rtnetlink::{
    AddressMessageBuilder, LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVeth, LinkVxlan,
    NeighbourMessageBuilder, RouteMessageBuilder,
};
use std::{
    net::{IpAddr, Ipv4Addr},
    os::fd::{AsFd, AsRawFd},
};
use tokio::runtime;

/// Returns the index of a link, or `None` if there is no such link.
pub(super) async fn find(rtnl: &Rtnl, name: &str) -> Result<Option<u32>> {
    let mut links = rtnl.link().dump().match_name(name).execute();
    match links.try_next().await {
        Ok(link) => Ok(link.map(|link| link.header.index)),
        Err(e) if is_errno(&e, libc::ENODEV) => Ok(None),
        Err(e) => Err(Error::netlink(format!("looking up link {name}"))(e)),
    }
}

/// Returns true if there is a link of this name.
///
/// # Errors
/// If netlink fails.
pub async fn link_exists(rtnl: &Rtnl, name: &str) -> Result<bool> {
    Ok(find(rtnl, name).await?.is_some())
}

/// Returns the index of a link.
///
/// # Errors
/// If there is no such link.
pub async fn index(rtnl: &Rtnl, name: &str) -> Result<u32> {
    find(rtnl, name).await?.ok_or_else(|| Error::Io {
        action: format!("looking up link {name}"),
        source: std::io::ErrorKind::NotFound.into(),
    })
}

async fn set(rtnl: &Rtnl, action: &str, message: LinkMessage) -> Result<()> {
    rtnl.link()
        .set(message)
        .execute()
        .await
        .map_err(Error::netlink(action))
}

/// Creates a link. Succeeds if it exists.
pub(super) async fn add(rtnl: &Rtnl, action: &str, message: LinkMessage) -> Result<()> {
    match rtnl.link().add(message).execute().await {
        Err(e) if !is_errno(&e, libc::EEXIST) => Err(Error::netlink(action)(e)),
        _ => Ok(()),
    }
}

/// Deletes a link. Succeeds if there is none.
///
/// # Errors
/// The kernel's refusal.
pub async fn delete_link(rtnl: &Rtnl, name: &str) -> Result<()> {
    let message = LinkUnspec::new_with_name(name).build();
    match rtnl.link().del(message).execute().await {
        Err(e) if !is_errno(&e, libc::ENODEV) => {
            Err(Error::netlink(format!("deleting link {name}"))(e))
        }
        _ => Ok(()),
    }
}

/// Deletes a link in `ns` on a thread and a connection of its own. The kernel needs some ten milliseconds for a deletion,
/// and several can share that wait.
///
/// # Errors
/// The kernel's refusal.
pub async fn delete_link_in_parallel(ns: &Ns, name: &str) -> Result<()> {
    let ns = ns.clone();
    let name = name.to_owned();
    blocking(move || {
        ns.run(|| {
            let rt = runtime::Builder::new_current_thread().enable_io().build();
            let rt = rt.map_err(Error::io("starting a runtime"))?;
            let rtnl = Rtnl::open_here(rt.handle())?;
            rt.block_on(delete_link(&rtnl, &name))
        })
    })
    .await
}

/// Creates the bridge of a network's namespace, or brings it up.
///
/// # Errors
/// The kernel's refusal.
pub async fn create_bridge(rtnl: &Rtnl) -> Result<()> {
    let bridge = LinkBridge::new(BRIDGE).mcast_snooping(false).up().build();
    add(rtnl, "creating a network's bridge", bridge).await?;
    let bridge = index(rtnl, BRIDGE).await?;
    let up = LinkUnspec::new_with_ifindex(bridge).up().build();
    set(rtnl, "bringing up a network's bridge", up).await
}

/// Returns the settings for a new VXLAN link.
pub(super) fn vxlan_link(name: &str, vxlan: &Vxlan) -> LinkMessageBuilder<LinkVxlan> {
    LinkVxlan::new(name, vxlan.vni)
        .port(vxlan.port)
        // Hosts track a flow for each source port. With the default range, each connection inside would add two to
        // both hosts. 256 ports are enough to spread packets over queues and paths.
        .port_range(49_152, 49_408)
        .local(vxlan.local)
        .learning(false)
        .mtu(vxlan.mtu)
}

/// Creates the VXLAN port of a network, up and in the bridge. The request goes to the host's namespace, so that the
/// port's UDP socket is on the underlay; the port itself is created in `ns`, which `rtnl` is connected to.
///
/// # Errors
/// The kernel's refusal, for example because another program uses the VNI.
pub async fn create_vxlan(host: &Rtnl, rtnl: &Rtnl, ns: &Ns, vxlan: &Vxlan) -> Result<()> {
    let bridge = index(rtnl, BRIDGE).await?;
    // The port has no lower link, so that the host's routing table determines the path to each node.
    let message = vxlan_link(VXLAN, vxlan)
        .proxy(true)
        .controller(bridge)
        .setns_by_fd(ns.as_fd().as_raw_fd())
        .up()
        .build();
    host.link()
        .add(message)
        .execute()
        .await
        .map_err(Error::netlink(format!(
            "making the vxlan port of vni {} (is another program using this vni on udp port {}?)",
            vxlan.vni, vxlan.port
        )))
}

/// Adds a link to a bridge and brings it up.
///
/// # Errors
/// The kernel's refusal.
pub async fn join_bridge(rtnl: &Rtnl, name: &str, bridge: &str) -> Result<()> {
    let (port, bridge) = (index(rtnl, name).await?, index(rtnl, bridge).await?);
    let message = LinkUnspec::new_with_ifindex(port)
        .controller(bridge)
        .up()
        .build();
    set(rtnl, &format!("adding {name} to its bridge"), message).await
}

/// Routes a task's address to the host's end of its gateway link. Sets an address with a peer, which also adds the
/// route.
///
/// # Errors
/// The kernel's refusal.
pub async fn route_veth(rtnl: &Rtnl, name: &str, own: Ipv4Addr, task: Ipv4Addr) -> Result<()> {
    let index = bring_up(rtnl, name).await?;
    let address = AddressMessageBuilder::<Ipv4Addr>::new()
        .ifindex(index)
        .address(own, 32)
        .peer(task);
    rtnl.address()
        .replace(address.build())
        .execute()
        .await
        .map_err(Error::netlink(format!("routing {task} to {name}")))
}

/// Adds the route that [`route_veth`] gets with the address, after another program has deleted it.
///
/// # Errors
/// The kernel's refusal.
pub async fn restore_route(rtnl: &Rtnl, name: &str, own: Ipv4Addr, task: Ipv4Addr) -> Result<()> {
    let route = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(task, 32)
        .output_interface(index(rtnl, name).await?)
        .pref_source(own)
        .scope(RouteScope::Link)
        .protocol(RouteProtocol::Kernel)
        .build();
    let done = rtnl.route().replace(route).execute().await;
    done.map_err(Error::netlink(format!("routing {task} to {name}")))
}

/// Sets the MTU of a link in bytes.
///
/// # Errors
/// The kernel's refusal.
pub async fn set_mtu(rtnl: &Rtnl, name: &str, mtu: u32) -> Result<()> {
    let message = LinkUnspec::new_with_ifindex(index(rtnl, name).await?).mtu(mtu);
    set(rtnl, &format!("setting the MTU of {name}"), message.build()).await
}

/// Creates or completes the host's gateway bridge and sets its address.
///
/// # Errors
/// The kernel's refusal.
pub async fn create_gateway(rtnl: &Rtnl, name: &str, addr: Ipv4Net) -> Result<()> {
    let bridge = LinkBridge::new(name).mcast_snooping(false).up().build();
    add(rtnl, "creating the gateway bridge", bridge).await?;
    set_addr(rtnl, name, addr).await
}

/// Creates a link between a task and the host or a network, and brings it up. The task's end, in `ns`, gets its name,
/// MAC and IP address. The other end is created in the namespace of `rtnl`, in `bridge` if one is given. `task` is a
/// connection to `ns`.
///
/// # Errors
/// The kernel's refusal.
pub async fn create_link(
    rtnl: &Rtnl,
    bridge: Option<&str>,
    task: &Rtnl,
    ns: &Ns,
    name: &str,
    link: &LinkState,
) -> Result<()> {
    let bridge = match bridge {
        Some(bridge) => Some(index(rtnl, bridge).await?),
        None => None,
    };
    let action = format!("creating link {name}");
    if let Err(e) = rtnl
        .link()
        .add(veth(bridge, ns, name, link))
        .execute()
        .await
    {
        if !is_errno(&e, libc::EEXIST) {
            return Err(Error::netlink(action)(e));
        }
        // One of the names is taken, by half of an earlier link or by another program. Both names are reserved for
        // the overlay.
        delete_link(rtnl, &link.peer).await?;
        delete_link(task, name).await?;
        rtnl.link()
            .add(veth(bridge, ns, name, link))
            .execute()
            .await
            .map_err(Error::netlink(action))?;
    }
    if let Some(addr) = link.addr {
        // The task's end can only come up once both ends exist, so this takes another message.
        set_addr(task, name, addr).await?;
    }
    match link.addr6 {
        Some(addr) => set_ipv6_addr(task, ns, name, addr).await,
        None => Ok(()),
    }
}

/// Enables IPv6 on a link and sets its address, which is usable at once: it follows from a unique IPv4 address, so there is
/// no need to search for duplicates.
pub(super) async fn set_ipv6_addr(rtnl: &Rtnl, ns: &Ns, name: &str, addr: Ipv6Net) -> Result<()> {
    ns.run(|| {
        for (parameter, value) in [
            ("accept_dad", "0"),
            ("accept_ra", "0"),
            ("disable_ipv6", "0"),
        ] {
            set_sysctl(&format!("ipv6/conf/{name}/{parameter}"), value);
        }
        Ok(())
    })?;
    rtnl.address()
        .replace_ip(
            index(rtnl, name).await?,
            addr.addr().into(),
            addr.prefix_len(),
        )
        .execute()
        .await
        .map_err(Error::netlink(format!("setting address {addr} on {name}")))
}

fn veth(bridge: Option<u32>, ns: &Ns, name: &str, link: &LinkState) -> LinkMessage {
    let own = LinkMessageBuilder::<LinkUnspec>::new()
        .name(name)
        .address(link.mac.to_vec())
        .mtu(link.mtu)
        .setns_by_fd(ns.as_fd().as_raw_fd())
        .build();
    // udev replaces a random address a moment later, when the task may have cached it. It leaves a given one alone.
    let other = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
        .name(link.peer.as_str())
        .address(peer_mac(link.mac).to_vec())
        .mtu(link.mtu)
        .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(own)]))
        .up();
    match bridge {
        Some(bridge) => other.controller(bridge).build(),
        None => other.build(),
    }
}

/// Brings a link up and returns its index.
///
/// # Errors
/// The kernel's refusal.
pub async fn bring_up(rtnl: &Rtnl, name: &str) -> Result<u32> {
    let index = index(rtnl, name).await?;
    let up = LinkUnspec::new_with_ifindex(index).up().build();
    set(rtnl, &format!("bringing up {name}"), up).await?;
    Ok(index)
}

/// Brings a link up and sets its address.
///
/// # Errors
/// The kernel's refusal.
pub async fn set_addr(rtnl: &Rtnl, name: &str, addr: Ipv4Net) -> Result<()> {
    let index = bring_up(rtnl, name).await?;
    add_addr(rtnl, index, name, addr).await
}

async fn add_addr(rtnl: &Rtnl, index: u32, name: &str, addr: Ipv4Net) -> Result<()> {
    rtnl.address()
        .replace_ip(index, addr.addr().into(), addr.prefix_len())
        .execute()
        .await
        .map_err(Error::netlink(format!("setting address {addr} on {name}")))
}

/// Adds (`present`) or deletes the forwarding entry of a MAC address on the VXLAN link `name`.
///
/// # Errors
/// The kernel's refusal. Deleting a missing entry succeeds.
pub async fn set_fdb(
    rtnl: &Rtnl,
    name: &str,
    mac: Mac,
    node: Ipv4Addr,
    present: bool,
) -> Result<()> {
    let port = index(rtnl, name).await?;
    if present {
        let entry = NeighbourMessageBuilder::new()
            .family(AddressFamily::Bridge)
            .ifindex(port)
            .link_layer_address(&mac)
            .flags(NeighbourFlags::Own)
            .destination(node.into());
        return rtnl
            .neighbour()
            .replace(entry.build())
            .execute()
            .await
            .map_err(Error::netlink(format!("forwarding to node {node}")));
    }
    let mut message = NeighbourMessage::default();
    message.header.family = AddressFamily::Bridge;
    message.header.ifindex = port;
    message.header.flags = NeighbourFlags::Own;
    message.attributes = vec![
        NeighbourAttribute::LinkLayerAddress(mac.to_vec()),
        NeighbourAttribute::Destination(NeighbourAddress::Inet(node)),
    ];
    // The bridge has learned the address too, and would keep it from a local task for five minutes.
    if name == VXLAN {
        let mut learned = message.clone();
        learned.header.flags = NeighbourFlags::Controller;
        learned.attributes.truncate(1);
        delete_neighbour(rtnl, "deleting a learned entry", learned).await?;
    }
    delete_neighbour(rtnl, "deleting a forwarding entry", message).await
}

/// Adds (`Some`) or deletes (`None`) a neighbour entry on the link `name`. On a network's VXLAN port, proxy ARP answers
/// from it.
///
/// # Errors
/// The kernel's refusal. Deleting a missing entry succeeds.
pub async fn set_neigh(rtnl: &Rtnl, name: &str, addr: IpAddr, mac: Option<Mac>) -> Result<()> {
    let port = index(rtnl, name).await?;
    let entry = NeighbourMessageBuilder::new()
        .ifindex(port)
        .destination(addr);
    if let Some(mac) = mac {
        return rtnl
            .neighbour()
            .replace(entry.link_layer_address(&mac).build())
            .execute()
            .await
            .map_err(Error::netlink(format!("setting neighbour {addr}")));
    }
    delete_neighbour(rtnl, "deleting a neighbour entry", entry.build()).await
}

async fn delete_neighbour(rtnl: &Rtnl, action: &str, message: NeighbourMessage) -> Result<()> {
    match rtnl.neighbour().del(message).execute().await {
        Err(e) if !is_errno(&e, libc::ENOENT) => Err(Error::netlink(action)(e)),
        _ => Ok(()),
    }
}
