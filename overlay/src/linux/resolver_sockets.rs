//! Sockets of a task's resolver. They are opened in the task's namespace and served by the daemon. The container's
//! shim keeps duplicates, and so does the companion, which serves them while the daemon is down.
//!
//! The sockets have another port than 53, so that a name server in the container can bind that on all addresses.

use super::nftables::redirect_resolver;
use crate::{Error, Result};
use nix::sys::socket::{
    AddressFamily, Backlog, SockFlag, SockType, SockaddrIn, SockaddrStorage, bind, getsockname,
    getsockopt, listen, setsockopt, socket, sockopt,
};
use std::{
    net::{Ipv4Addr, SocketAddrV4},
    os::fd::{AsRawFd, OwnedFd},
};

/// Address of the resolver inside a container.
pub const RESOLVER: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, 11), 53);

/// Address that the sockets have. IANA hasn't assigned the port, and the kernel never chooses it for a program.
const BOUND: SocketAddrV4 = SocketAddrV4::new(*RESOLVER.ip(), 4);

/// Number of connections that may wait while the daemon restarts.
const BACKLOG: i32 = 64;
/// Receive buffer for a burst of some thousand questions. The kernel's default holds about 250.
const RECEIVE_BYTES: usize = 2 << 20;

/// Sockets of one resolver.
#[derive(Debug)]
pub struct ResolverSockets {
    /// Bound UDP socket.
    pub udp: OwnedFd,
    /// Listening TCP socket.
    pub tcp: OwnedFd,
    /// Netlink socket that owns the rules from [`RESOLVER`] to the two others. Absent if an earlier release has bound
    /// them to port 53. Closing its last duplicate blocks for some milliseconds.
    rules: Option<OwnedFd>,
}

impl ResolverSockets {
    /// Opens and binds the sockets in the calling thread's namespace.
    ///
    /// # Errors
    /// If another program uses the port there, or the kernel refuses the rules.
    pub fn bind_here() -> Result<Self> {
        let open = |kind: SockType| -> nix::Result<OwnedFd> {
            let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
            let fd = socket(AddressFamily::Inet, kind, flags, None)?;
            // Closed connections of an earlier daemon would otherwise occupy the port for a minute.
            setsockopt(&fd, sockopt::ReuseAddr, &true)?;
            bind(fd.as_raw_fd(), &SockaddrIn::from(BOUND))?;
            Ok(fd)
        };
        let action = || format!("binding the resolver to {BOUND}");
        let udp = open(SockType::Datagram).map_err(Error::errno(action()))?;
        // Fails in a user namespace, where the default has to do.
        let _ = setsockopt(&udp, sockopt::RcvBufForce, &RECEIVE_BYTES);
        let tcp = open(SockType::Stream).map_err(Error::errno(action()))?;
        let backlog = Backlog::new(BACKLOG).map_err(Error::errno(action()))?;
        listen(&tcp, backlog).map_err(Error::errno(action()))?;
        let rules = redirect_resolver(RESOLVER, BOUND)
            .map_err(Error::io(format!("translating {RESOLVER} to {BOUND}")))?;
        Ok(Self {
            udp,
            tcp,
            rules: Some(rules),
        })
    }

    /// Takes back duplicates made by [`duplicate`](Self::duplicate).
    ///
    /// # Errors
    /// If `fds` lacks a UDP or a TCP socket bound to the IP address of [`RESOLVER`].
    pub fn from_fds(fds: Vec<OwnedFd>) -> Result<Self> {
        let (mut udp, mut tcp) = (None, None);
        let mut rules = None;
        for fd in fds {
            let bound: SockaddrStorage =
                getsockname(fd.as_raw_fd()).map_err(Error::errno("reading a resolver socket"))?;
            if bound.as_netlink_addr().is_some() {
                rules = Some(fd);
                continue;
            }
            if bound.as_sockaddr_in().map(SockaddrIn::ip) != Some(*RESOLVER.ip()) {
                continue;
            }
            match getsockopt(&fd, sockopt::SockType) {
                Ok(SockType::Datagram) => udp = Some(fd),
                Ok(SockType::Stream) => tcp = Some(fd),
                _ => {}
            }
        }
        match (udp, tcp) {
            (Some(udp), Some(tcp)) => Ok(Self { udp, tcp, rules }),
            _ => Err(Error::Io {
                action: "taking back the resolver's sockets".into(),
                source: std::io::Error::new(
                    std::io::ErrorKind::InvalidInput,
                    format!("need a udp and a tcp socket bound to {}", RESOLVER.ip()),
                ),
            }),
        }
    }

    /// Duplicates the sockets: UDP first, then TCP, then the owner of the rules.
    ///
    /// # Errors
    /// If the process has no file descriptors left.
    pub fn duplicate(&self) -> Result<Vec<OwnedFd>> {
        let dup = |fd: &OwnedFd| {
            fd.try_clone()
                .map_err(Error::io("duplicating a resolver socket"))
        };
        [&self.udp, &self.tcp]
            .into_iter()
            .chain(&self.rules)
            .map(dup)
            .collect()
    }
}
