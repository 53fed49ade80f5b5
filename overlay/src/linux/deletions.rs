//! Notifications of the kernel about deleted rules and routes, by which the daemon repairs them at once.

use super::{
    async_fd::register,
    netns::Ns,
    nftables::{
        TABLE,
        batch::{attributes, header},
    },
};
use crate::{
    Error, Result,
    plan::{FIREWALL_CHAINS, ingress_addr, is_port_chain},
};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, setsockopt,
    socket, sockopt,
};
use std::{
    collections::BTreeSet,
    io,
    net::Ipv4Addr,
    os::fd::{AsRawFd, OwnedFd},
    time::Duration,
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    time::{Instant, sleep_until},
};

/// Time from a deletion to its report. It lets the other program finish, and limits the rate of repairs.
const DELAY: Duration = Duration::from_millis(100);
/// Size of the sockets' buffers in bytes. After an overflow, everything counts as deleted.
const SOCKET_BUFFER: usize = 1 << 20;
/// Size of a netlink header in bytes.
const HEADER: usize = 16;
/// Multicast groups: `NFNLGRP_NFTABLES`; `RTNLGRP_IPV4_ROUTE` and `RTNLGRP_IPV4_RULE`.
const NFTABLES_GROUPS: u32 = 1 << 6;
const ROUTING_GROUPS: u32 = (1 << 6) | (1 << 7);
/// Message types of nftables.
const DELETED_TABLE: u16 = 0x0a02;
const DELETED_CHAIN: u16 = 0x0a05;
const DELETED_RULE: u16 = 0x0a08;

/// Deletions on the host that may concern the daemon. They include its own.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Deleted {
    /// Rules of nftables.
    pub rules: bool,
    /// Routing rules, or routes to other nodes.
    pub ingress_routes: bool,
    /// Destinations of other routes to single addresses.
    pub host_routes: BTreeSet<Ipv4Addr>,
}

/// Subscription to the deletions in one namespace.
#[derive(Debug)]
pub(crate) struct Deletions {
    nftables: AsyncFd<OwnedFd>,
    routing: AsyncFd<OwnedFd>,
    seen: Deleted,
    /// Time at which `seen` is reported; absent while it is empty.
    due: Option<Instant>,
}

impl Deletions {
    /// Subscribes. Must be called within a tokio runtime.
    pub fn watch(ns: &Ns) -> Result<Self> {
        let action = "subscribing to changes of rules and routes";
        let open = |protocol, groups| {
            let fd = ns.run(|| subscribe(protocol, groups).map_err(Error::errno(action)))?;
            register(fd).map_err(Error::io(action))
        };
        Ok(Self {
            nftables: open(SockProtocol::NetlinkNetFilter, NFTABLES_GROUPS)?,
            routing: open(SockProtocol::NetlinkRoute, ROUTING_GROUPS)?,
            seen: Deleted::default(),
            due: None,
        })
    }

    /// Waits for deletions. Cancel-safe.
    pub async fn next(&mut self) -> Deleted {
        loop {
            let due = self.due;
            tokio::select! {
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    self.due = None;
                    return std::mem::take(&mut self.seen);
                }
                received = receive(&self.nftables) => self.seen.add(received),
                received = receive(&self.routing) => self.seen.add(received),
            }
            if self.due.is_none() && self.seen != Deleted::default() {
                self.due = Some(Instant::now() + DELAY);
            }
        }
    }
}

fn subscribe(protocol: SockProtocol, groups: u32) -> nix::Result<OwnedFd> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    let fd = socket(AddressFamily::Netlink, SockType::Raw, flags, protocol)?;
    setsockopt(&fd, sockopt::RcvBufForce, &SOCKET_BUFFER)?;
    bind(fd.as_raw_fd(), &NetlinkAddr::new(0, groups))?;
    Ok(fd)
}

async fn receive(socket: &AsyncFd<OwnedFd>) -> io::Result<Vec<u8>> {
    let read = |fd: &OwnedFd| {
        let mut buffer = vec![0; 8192];
        let n = recv(fd.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
        buffer.truncate(n);
        Ok(buffer)
    };
    socket.async_io(Interest::READABLE, read).await
}

impl Deleted {
    fn add(&mut self, received: io::Result<Vec<u8>>) {
        let Ok(datagram) = received else {
            (self.rules, self.ingress_routes) = (true, true);
            return;
        };
        let mut rest = datagram.as_slice();
        while let Some((len, kind)) = header(rest) {
            self.add_message(kind, rest.get(HEADER..len).unwrap_or_default());
            rest = rest.get(len.next_multiple_of(4)..).unwrap_or_default();
        }
    }

    fn add_message(&mut self, kind: u16, body: &[u8]) {
        // The attributes follow a `nfgenmsg` of 4 bytes, or a `rtmsg` of 12.
        let attribute = |skip: usize, wanted: u16| {
            let mut all = attributes(body.get(skip..)?);
            all.find_map(|(kind, value)| (kind == wanted).then_some(value))
        };
        let name = |wanted| {
            let text = attribute(4, wanted).and_then(|value| str::from_utf8(value).ok());
            text.unwrap_or_default().trim_end_matches('\0')
        };
        let word = |wanted| <[u8; 4]>::try_from(attribute(12, wanted)?).ok();
        let is_of_ingress = |addr: Ipv4Addr| ingress_addr(addr) == addr;
        match kind {
            DELETED_TABLE => self.rules = true,
            DELETED_CHAIN | DELETED_RULE => {
                let chain = name(if kind == DELETED_RULE { 2 } else { 3 });
                let is_own = name(1).starts_with(TABLE) && !is_port_chain(chain);
                self.rules |= is_own || FIREWALL_CHAINS.contains(&chain);
            }
            libc::RTM_DELRULE => self.ingress_routes = true,
            libc::RTM_DELROUTE => {
                let to = word(libc::RTA_DST).map(Ipv4Addr::from);
                let via = word(libc::RTA_GATEWAY).map(Ipv4Addr::from);
                if to.into_iter().chain(via).any(is_of_ingress) {
                    self.ingress_routes = true;
                } else if body.get(1) == Some(&32) {
                    self.host_routes.extend(to);
                }
            }
            _ => {}
        }
    }
}
