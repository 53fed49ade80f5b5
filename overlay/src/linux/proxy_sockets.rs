//! The namespace and the listeners of the proxy.

use super::{Ns, loopback::loopback_up, sysctl::set_sysctl};
use crate::{Error, Result};
use nix::sys::socket::{
    AddressFamily, Backlog, Shutdown, SockFlag, SockType, SockaddrStorage, bind, listen,
    setsockopt, shutdown, socket, sockopt,
};
use std::{
    io,
    net::SocketAddr,
    os::fd::{AsRawFd, OwnedFd},
    path::Path,
};

/// Opens the proxy's namespace, or creates it. Blocks.
pub(crate) fn proxy_netns(path: &Path) -> Result<Ns> {
    if let Ok(ns) = Ns::open(path) {
        return Ok(ns);
    }
    // A power failure leaves a file without a mount.
    Ns::unmount(path)?;
    let configure = || {
        // A new namespace inherits the host's forwarding, which would connect the networks with each other.
        set_sysctl("ipv4/ip_forward", "0");
        set_sysctl("ipv6/conf/default/disable_ipv6", "1");
        for links in ["all", "default"] {
            for (setting, value) in [
                ("forwarding", "0"),
                ("accept_redirects", "0"),
                ("route_localnet", "0"),
                // A container can't answer in place of a task on another network.
                ("rp_filter", "1"),
                ("arp_ignore", "1"),
            ] {
                set_sysctl(&format!("ipv4/conf/{links}/{setting}"), value);
            }
        }
        // Back ends without keep-alive cost one connection for each request.
        set_sysctl("ipv4/ip_local_port_range", "1024 65535");
        set_sysctl("ipv4/tcp_tw_reuse", "1");
        loopback_up().map_err(Error::io("bringing up the loopback"))
    };
    Ns::create(path, configure).map(|(ns, ())| ns)
}

/// Listens at an address of the calling thread's namespace. An IPv6 address accepts no IPv4.
pub(crate) fn listen_tcp(addr: SocketAddr) -> io::Result<OwnedFd> {
    let family = match addr {
        SocketAddr::V4(_) => AddressFamily::Inet,
        SocketAddr::V6(_) => AddressFamily::Inet6,
    };
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let fd = socket(family, SockType::Stream, flags, None)?;
    if addr.is_ipv6() {
        setsockopt(&fd, sockopt::Ipv6V6Only, &true)?;
    }
    // Closed connections would otherwise occupy the port for a minute.
    setsockopt(&fd, sockopt::ReuseAddr, &true)?;
    bind(fd.as_raw_fd(), &SockaddrStorage::from(addr))?;
    listen(&fd, Backlog::MAXALLOWABLE)?;
    Ok(fd)
}

/// Frees a listener's port at once, although other processes hold the socket too.
pub(crate) fn stop_listening(fd: &OwnedFd) {
    // Fails for a socket that doesn't listen any more.
    let _ = shutdown(fd.as_raw_fd(), Shutdown::Read);
}
