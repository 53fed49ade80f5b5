//! Bridges of local networks, in the host's namespace, and the rarer settings of their containers' interfaces.

use super::{
    link::{add, index, set_addr, set_ipv6_addr},
    netns::Ns,
    read::links,
    rtnl::Rtnl,
    sysctl::set_sysctl,
};
use crate::{
    Error, Result,
    plan::{LOCAL_PREFIX, Mac, mac_of},
};
use ipnet::{Ipv4Net, Ipv6Net};
use rtnetlink::{LinkBridge, LinkBridgePort, LinkUnspec};
use std::net::IpAddr;

/// Creates or completes a bridge with the gateway's address.
///
/// # Errors
/// The kernel's refusal.
pub async fn create_local_bridge(rtnl: &Rtnl, name: &str, gateway: Ipv4Net) -> Result<()> {
    // Without a MAC address of its own, a bridge changes it with its ports.
    let bridge = LinkBridge::new(name)
        .mcast_snooping(false)
        .address(mac_of(gateway.addr()).to_vec());
    add(rtnl, &format!("creating bridge {name}"), bridge.build()).await?;
    set_addr(rtnl, name, gateway).await
}

/// Lets a bridge send packets back through a port. With `br_netfilter`, a container reaches its own published ports so.
///
/// # Errors
/// The kernel's refusal.
pub async fn enable_hairpin(rtnl: &Rtnl, port: &str) -> Result<()> {
    let message = LinkBridgePort::new(index(rtnl, port).await?)
        .hairpin(true)
        .build();
    rtnl.link()
        .set_port(message)
        .execute()
        .await
        .map_err(Error::netlink(format!("enabling hairpin mode on {port}")))
}

/// Returns the names of the local networks' bridges and links.
///
/// # Errors
/// If netlink fails.
pub async fn local_link_names(rtnl: &Rtnl) -> Result<Vec<String>> {
    let names = links(rtnl).await?.into_iter().map(|link| link.name);
    Ok(names
        .filter(|name| name.starts_with(LOCAL_PREFIX))
        .collect())
}

/// Adds a link-local address to a container's interface. `rtnl` is a connection to `ns`.
///
/// # Errors
/// The kernel's refusal.
pub async fn add_link_local(rtnl: &Rtnl, ns: &Ns, name: &str, addr: IpAddr) -> Result<()> {
    match addr {
        IpAddr::V4(addr) => set_addr(rtnl, name, Ipv4Net::new_assert(addr, 16)).await,
        IpAddr::V6(addr) => set_ipv6_addr(rtnl, ns, name, Ipv6Net::new_assert(addr, 64)).await,
    }
}

/// Sends an interface's MAC address to its neighbours, which may have cached another for its IP addresses.
///
/// # Errors
/// The kernel's refusal.
pub async fn announce_mac(rtnl: &Rtnl, ns: &Ns, name: &str, mac: Mac) -> Result<()> {
    ns.run(|| {
        set_sysctl(&format!("ipv4/conf/{name}/arp_notify"), "1");
        set_sysctl(&format!("ipv6/conf/{name}/ndisc_notify"), "1");
        Ok(())
    })?;
    // Setting the address notifies the neighbours even if it is the same.
    let message = LinkUnspec::new_with_ifindex(index(rtnl, name).await?).address(mac.to_vec());
    let done = rtnl.link().set(message.build()).execute().await;
    done.map_err(Error::netlink(format!("setting the MAC address of {name}")))
}
