//! Reserves published ports with bound sockets, so that no other program can use them.

use super::host_thread::HostThread;
use crate::{Error, PortBinding, Protocol, PublishedPort, Result};
use message::Command;
use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrIn, bind, getsockname, setsockopt, socket, sockopt,
};
use std::{
    fs,
    net::{Ipv4Addr, SocketAddrV4},
    os::fd::{AsRawFd, OwnedFd},
};

/// Holder of a port that no process is found for.
pub const UNKNOWN_HOLDER: &str = "another program";

/// Port of the host reserved for a task until this is dropped. A bound socket that never listens keeps the kernel
/// from giving the port to others, even for outgoing connections.
#[derive(Debug)]
pub struct PortReservation {
    _socket: Option<OwnedFd>,
    port: u16,
}

impl PortReservation {
    /// Reserves a port in the host's namespace.
    ///
    /// # Errors
    /// [`Error::PortTaken`], with the program that uses the port if it can be found.
    pub async fn take(host: &HostThread, port: PublishedPort) -> Result<Self> {
        Self::bind(host, port.into()).await
    }

    /// Like [`Self::take`], but possibly on one address only, and with the number 0 for a free port.
    ///
    /// # Errors
    /// Also if the host doesn't have the address.
    pub async fn bind(host: &HostThread, port: PortBinding) -> Result<Self> {
        let PortBinding {
            protocol,
            host_addr,
            host_port: published,
            target,
            ..
        } = port;
        if protocol == Protocol::Sctp && published != 0 {
            // Hardly any program of a host uses SCTP, and many kernels have it only as a module.
            return Ok(Self {
                _socket: None,
                port: published,
            });
        }
        let addr = SocketAddrV4::new(host_addr.unwrap_or(Ipv4Addr::UNSPECIFIED), published);
        let failed = Error::errno(format!("reserving port {addr}/{protocol}"));
        host.run(move || match bind_port(protocol, addr) {
            Ok(socket) => Ok(Self {
                port: getsockname::<SockaddrIn>(socket.as_raw_fd())
                    .map_err(failed)?
                    .port(),
                _socket: Some(socket),
            }),
            Err(nix::Error::EADDRINUSE) => Err(Error::PortTaken {
                protocol,
                port: published,
                holder: holder(PublishedPort {
                    protocol,
                    published,
                    target,
                })
                .unwrap_or_else(|| UNKNOWN_HOLDER.into()),
            }),
            Err(e) => Err(failed(e)),
        })
        .await?
    }

    /// Returns the number of the port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }
}

fn bind_port(protocol: Protocol, addr: SocketAddrV4) -> nix::Result<OwnedFd> {
    let attempt = |reuse: bool| {
        let kind = match protocol {
            Protocol::Tcp => SockType::Stream,
            Protocol::Udp | Protocol::Sctp => SockType::Datagram,
        };
        let fd = socket(AddressFamily::Inet, kind, SockFlag::SOCK_CLOEXEC, None)?;
        setsockopt(&fd, sockopt::ReuseAddr, &reuse)?;
        bind(fd.as_raw_fd(), &SockaddrIn::from(addr))?;
        Ok(fd)
    };
    match attempt(false) {
        // Closed connections in TIME_WAIT still occupy the port. With address reuse they don't fail the call.
        Err(nix::Error::EADDRINUSE) if protocol == Protocol::Tcp => attempt(true),
        other => other,
    }
}

/// Returns the program that listens on a port in the calling thread's namespace, or `None` if the port is free.
#[must_use]
pub fn port_user(protocol: Protocol, published: u16) -> Option<String> {
    let port = PublishedPort {
        protocol,
        published,
        target: published,
    };
    inode_of(port)?;
    Some(holder(port).unwrap_or_else(|| UNKNOWN_HOLDER.into()))
}

/// Finds the process that uses a port in `/proc`, as `name (pid 12)`.
fn holder(port: PublishedPort) -> Option<String> {
    let inode = inode_of(port)?;
    let link = format!("socket:[{inode}]");
    let mut first = None;
    for process in fs::read_dir("/proc").ok()?.flatten() {
        let name = process.file_name();
        let Some(pid) = name.to_str().filter(|n| n.parse::<u32>().is_ok()) else {
            continue;
        };
        let Ok(fds) = fs::read_dir(process.path().join("fd")) else {
            continue;
        };
        let uses_port = |fd: fs::DirEntry| {
            fs::read_link(fd.path()).is_ok_and(|target| target.to_str() == Some(&link))
        };
        if fds.flatten().any(uses_port) {
            let command = fs::read_to_string(process.path().join("comm")).unwrap_or_default();
            // The daemon holds the proxy's sockets too.
            if command.trim() == "clusterd-proxy" {
                return Some(format!(
                    "the cluster's routes (see {})",
                    Command::route_ls()
                ));
            }
            first.get_or_insert_with(|| format!("{} (pid {pid})", command.trim()));
            if command.trim() != "clusterd" {
                break;
            }
        }
    }
    first
}

fn inode_of(port: PublishedPort) -> Option<u64> {
    let tables: &[&str] = match port.protocol {
        Protocol::Tcp => &["tcp", "tcp6"],
        Protocol::Udp | Protocol::Sctp => &["udp", "udp6"],
    };
    tables.iter().find_map(|table| {
        let text = fs::read_to_string(format!("/proc/thread-self/net/{table}")).ok()?;
        text.lines()
            .skip(1)
            .filter_map(socket_line)
            .find_map(|(local, listens, inode)| {
                let bound = port.protocol == Protocol::Udp || listens;
                (local == port.published && bound && inode != 0).then_some(inode)
            })
    })
}

/// Returns the local port, true for the state LISTEN, and the inode.
fn socket_line(line: &str) -> Option<(u16, bool, u64)> {
    let mut fields = line.split_whitespace();
    let local = fields.nth(1)?.rsplit_once(':')?.1;
    let state = fields.nth(1)?;
    let inode = fields.nth(5)?.parse().ok()?;
    Some((u16::from_str_radix(local, 16).ok()?, state == "0A", inode))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_the_socket_table_is_parsed() {
        let line = "   0: 00000000:0016 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 12345 1 0000000000000000 100 0 0 10 0";
        assert_eq!(socket_line(line), Some((22, true, 12345)));
        assert_eq!(socket_line("rubbish"), None);
    }

    #[test]
    fn the_process_that_uses_a_port_is_found() {
        let listener = std::net::TcpListener::bind("0.0.0.0:0").unwrap();
        let published = listener.local_addr().unwrap().port();
        let port = PublishedPort {
            protocol: Protocol::Tcp,
            published,
            target: 80,
        };
        assert_eq!(
            bind_port(
                port.protocol,
                SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, published)
            )
            .unwrap_err(),
            nix::Error::EADDRINUSE
        );
        let pid = format!("(pid {})", std::process::id());
        assert!(holder(port).unwrap().ends_with(&pid));
    }
}
