//! Published ports on the node's IPv6 addresses.
//!
//! Containers have IPv4 addresses, and many programs listen on these alone. So connections over IPv6 end here, and continue
//! to the same port of the node over IPv4. The container sees the node as the client. The daemon binds the ports, and its
//! companion serves them.

mod tcp;
mod udp;

use crate::Protocol;
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrIn6, setsockopt, socket, sockopt,
};
use serde::{Deserialize, Serialize};
use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddrV4, SocketAddrV6},
    os::fd::{AsRawFd, OwnedFd},
};
use tokio::{sync::oneshot, task::JoinHandle};

/// Port of the node that a port over IPv6 is passed on to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub protocol: Protocol,
    /// Address of the node, with the number of both ports.
    pub to: SocketAddrV4,
    /// Address that containers see as the client while the node has it: the one on the link between the nodes. Rules for
    /// private networks don't apply to it, so they don't admit clients from the Internet.
    pub source: Option<Ipv4Addr>,
}

impl Target {
    fn source(&self) -> Ipv4Addr {
        let is_own = |addr: &Ipv4Addr| std::net::UdpSocket::bind((*addr, 0)).is_ok();
        self.source.filter(is_own).unwrap_or(*self.to.ip())
    }
}

/// Opens the port on all IPv6 addresses of the calling thread's namespace.
///
/// # Errors
/// If the host has no IPv6, or a program uses the port.
pub fn bind(target: Target) -> io::Result<OwnedFd> {
    match target.protocol {
        Protocol::Tcp => tcp::listen(target.to.port()),
        Protocol::Udp => udp::bind(target.to.port()),
        Protocol::Sctp => Err(io::ErrorKind::Unsupported.into()),
    }
}

/// Binds a port of all IPv6 addresses, and of no IPv4 address: there, the kernel's rules apply.
fn bind_ipv6(kind: SockType, port: u16) -> io::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let fd = socket(AddressFamily::Inet6, kind, flags, None)?;
    setsockopt(&fd, sockopt::Ipv6V6Only, &true)?;
    if kind == SockType::Stream {
        // Closed connections would otherwise occupy the port for a minute.
        setsockopt(&fd, sockopt::ReuseAddr, &true)?;
    }
    let any = SocketAddrV6::new(Ipv6Addr::UNSPECIFIED, port, 0, 0);
    nix::sys::socket::bind(fd.as_raw_fd(), &SockaddrIn6::from(any))?;
    Ok(fd)
}

/// A port that is being served.
#[derive(Debug)]
pub struct Ipv6Port {
    /// Dropped to accept no more clients.
    accepting: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Ipv6Port {
    /// Serves a socket from [`bind`]. Must be called within a tokio runtime whose threads are in the host's namespace.
    ///
    /// # Errors
    /// If the socket can't be registered with the runtime.
    pub fn serve(socket: OwnedFd, target: Target) -> io::Result<Self> {
        let (accepting, finishing) = oneshot::channel();
        let task = match target.protocol {
            Protocol::Tcp => {
                let listener = tokio::net::TcpListener::from_std(socket.into())?;
                support::task::spawn(tcp::serve(listener, target, finishing))
            }
            _ => {
                let socket = tokio::net::UdpSocket::from_std(socket.into())?;
                support::task::spawn(udp::serve(socket, target, finishing))
            }
        };
        Ok(Self { accepting, task })
    }

    /// Leaves new clients to another process that holds the socket, and waits until the present ones are done.
    pub async fn finish(self) {
        drop(self.accepting);
        let _ = self.task.await;
    }

    /// Closes the socket and all connections.
    pub async fn stop(self) {
        self.task.abort();
        let _ = self.task.await;
    }
}
