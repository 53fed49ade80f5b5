//! Tests for the kernel's optional features, in a temporary namespace.

use super::{
    netns::Ns,
    nftables::{NftSocket, Port},
};
use crate::{
    Error, Result,
    plan::{KernelFeatures, RouteFallback, SharedLink},
};
use ipnet::Ipv4Net;
use std::{io, net::Ipv4Addr, path::Path};

/// Returns the features of this node's kernel, and logs a warning for each one that containers would notice. Blocks.
///
/// # Errors
/// If the process lacks the privileges.
pub fn kernel_features() -> Result<KernelFeatures> {
    let open = || NftSocket::open().map_err(Error::io("opening a netfilter socket"));
    let socket = Ns::anonymous()?.run(open)?;
    let shared = try_shared_link(&socket);
    if let Err(error) = &shared {
        tracing::warn!(%error, "the kernel can't forward frames (nft_fwd_netdev), so tasks have their default route on gw0");
    }
    let fallback = socket.set_route_fallback(&RouteFallback {
        proxies: vec![Ipv4Addr::UNSPECIFIED],
        to: Ipv4Addr::UNSPECIFIED,
    });
    if let Err(error) = &fallback {
        tracing::warn!(%error, "the kernel can't match sockets (nft_socket), so routed tasks with several networks must listen at 0.0.0.0");
    }
    Ok(KernelFeatures {
        has_ipv6: Path::new("/proc/sys/net/ipv6").exists(),
        can_share_link: shared.is_ok(),
        can_match_sockets: fallback.is_ok(),
    })
}

fn try_shared_link(socket: &NftSocket) -> io::Result<()> {
    let link = SharedLink {
        vni: 0,
        port: String::new(),
        gateway_port: String::new(),
        host_veth: String::new(),
        inner: Ipv4Net::default(),
        subnet6: None,
        outer: Ipv4Addr::UNSPECIFIED,
        gateway: Ipv4Addr::UNSPECIFIED,
        mtu: 0,
        network_mtu: 0,
    };
    let loopback = Port {
        name: "lo",
        index: 1,
    };
    socket.join_ports(&link, loopback, loopback)
}
