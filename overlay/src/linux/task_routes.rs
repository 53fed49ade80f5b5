//! Changes the routes in a container's namespace.

use super::{
    link::{index, set_neigh},
    read::links,
    rtnl::Rtnl,
};
use crate::{
    Error, Result,
    plan::{FIRST_IF, SharedLink},
};
use netlink_packet_route::route::{
    RouteAttribute, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
};
use rtnetlink::RouteMessageBuilder;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Metric of the route that the kernel adds with an IPv6 address.
const IPV6_SUBNET_METRIC: u32 = 256;

/// Sets a container's default route through its link `name`.
///
/// The gateway may be outside the link's subnet, so it gets a route too. VPN clients need that to add their own routes
/// through the gateway. It is in the table `default`, because scripts expect only the subnet in the output of `ip route`.
///
/// # Errors
/// The kernel's refusal.
pub async fn set_gateway_route(rtnl: &Rtnl, name: &str, via: Ipv4Addr) -> Result<()> {
    let link = index(rtnl, name).await?;
    let to_gateway = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(via, 32)
        .output_interface(link)
        .scope(RouteScope::Link)
        .table_id(libc::RT_TABLE_DEFAULT.into());
    let default = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .gateway(via)
        .output_interface(link)
        .protocol(RouteProtocol::Boot);
    for route in [to_gateway, default] {
        let done = rtnl.route().replace(route.build()).execute().await;
        done.map_err(Error::netlink(format!(
            "setting the default route to {via}"
        )))?;
    }
    Ok(())
}

/// Prepares a task's `eth0` for both its network and the outside. The routes to the network get its smaller MTU. The
/// gateway gets a permanent neighbour entry, so that no other task of the network can claim its address.
///
/// # Errors
/// The kernel's refusal.
pub async fn share_first_link(rtnl: &Rtnl, shared: &SharedLink) -> Result<()> {
    let gateway = shared.gateway.into();
    set_neigh(rtnl, FIRST_IF, gateway, Some(shared.gateway_mac())).await?;
    let mut links = links(rtnl).await?.into_iter();
    let link = links.find(|link| link.name == FIRST_IF);
    let link = link.ok_or_else(|| Error::not_found(format!("link {FIRST_IF}")))?;
    let mtu = shared.route_mtu(link.mtu);
    if let Some(subnet) = shared.subnet6 {
        let route = RouteMessageBuilder::<Ipv6Addr>::new_static()
            .destination_prefix(subnet.network(), subnet.prefix_len())
            .output_interface(link.index)
            .priority(IPV6_SUBNET_METRIC)
            .protocol(RouteProtocol::Kernel);
        if let Err(error) = replace_route(rtnl, route.build(), mtu).await {
            tracing::debug!(%error, "the container may have turned IPv6 off");
        }
    }
    let route = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(shared.inner.network(), shared.inner.prefix_len())
        .output_interface(link.index)
        .pref_source(shared.inner.addr())
        .scope(RouteScope::Link)
        .protocol(RouteProtocol::Kernel);
    replace_route(rtnl, route.build(), mtu).await
}

async fn replace_route(rtnl: &Rtnl, mut route: RouteMessage, mtu: Option<u32>) -> Result<()> {
    if let Some(mtu) = mtu {
        let metrics = RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)]);
        route.attributes.push(metrics);
    }
    let done = rtnl.route().replace(route).execute().await;
    done.map_err(Error::netlink("setting the MTU of a network's route"))
}
