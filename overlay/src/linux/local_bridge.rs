//! Bridges of local networks, in the host's namespace.

use super::{
    link::{add, index, set_addr},
    read::links,
    rtnl::Rtnl,
};
use crate::{
    Error, Result,
    plan::{LOCAL_PREFIX, mac_of},
};
use ipnet::Ipv4Net;
use rtnetlink::{LinkBridge, LinkBridgePort};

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
