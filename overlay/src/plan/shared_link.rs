//! A task's way to the host through its first network's link, so that it has its address and its default route on `eth0`.
//!
//! ```text
//!  task               namespace of the first network              host
//!  eth0 10.0.9.2 ──── p-… ─┬─ br0 ─ vx0
//!                          └─ frames for the gateway ─ g-… ────── clg…, the route to 172.30.0.2
//! ```
//! Rules in the network's namespace exchange the task's two addresses. So the host needs no route into an overlay network,
//! whose subnet may overlap its own, and a container can't change the rules.

use super::{
    names::{mac_of, peer_mac},
    state::Mac,
};
use ipnet::{Ipv4Net, Ipv6Net};
use std::net::Ipv4Addr;

/// Settings of the way from a task's `eth0` to the host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedLink {
    /// VNI of the task's first network.
    pub vni: u32,
    /// Name of the task's port on that network's bridge.
    pub port: String,
    /// Name of the link to the host, in that network's namespace.
    pub gateway_port: String,
    /// Name of the host's end of that link.
    pub host_veth: String,
    /// Address of the task on the network, with the prefix length of the subnet.
    pub inner: Ipv4Net,
    /// IPv6 subnet of the network.
    pub subnet6: Option<Ipv6Net>,
    /// Address of the task for the host.
    pub outer: Ipv4Addr,
    /// Address of the host for the task.
    pub gateway: Ipv4Addr,
    /// MTU of `eth0` and of the link to the host, bytes.
    pub mtu: u32,
    /// MTU of the network, bytes.
    pub network_mtu: u32,
}

impl SharedLink {
    /// Returns the MAC address of [`Self::gateway_port`].
    #[must_use]
    pub fn gateway_port_mac(&self) -> Mac {
        mac_of(self.gateway)
    }

    /// Returns the MAC address of the host's end.
    #[must_use]
    pub fn gateway_mac(&self) -> Mac {
        peer_mac(self.gateway_port_mac())
    }

    /// Returns the MTU in bytes that the routes to the network's subnets need while `eth0` has `link_mtu`. They need none
    /// if that is small enough, for example because the container has lowered it.
    #[must_use]
    pub fn route_mtu(&self, link_mtu: u32) -> Option<u32> {
        (self.network_mtu < link_mtu).then_some(self.network_mtu)
    }
}
