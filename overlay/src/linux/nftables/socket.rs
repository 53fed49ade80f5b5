//! Netlink connection to the nftables of one namespace.

use super::batch::{Batch, Reply, replies};
use super::vips::{Slots, counter_of, counter_requests, transaction};
use crate::plan::{Flow, VipChange};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, sendto,
    setsockopt, socket, sockopt,
};
use std::{
    cell::Cell,
    io,
    os::fd::{AsRawFd, OwnedFd},
};

/// Sends transactions to the namespace that it was opened in. Works from any thread.
///
/// Calls block only while the kernel works, which queues its reply before `send` returns.
#[derive(Debug)]
pub struct NftSocket {
    fd: OwnedFd,
    /// Number of the namespace's last transaction, if this socket sent it.
    generation: Option<u32>,
    /// True if there may be UDP flows.
    has_udp: bool,
    /// Number of UDP flows that the rules had counted at the last look.
    counted: u64,
    slots: Slots,
}

impl NftSocket {
    /// Opens a socket in the calling thread's namespace.
    ///
    /// # Errors
    /// If the kernel has no netfilter netlink or the process lacks the privileges.
    pub fn open() -> io::Result<Self> {
        let fd = socket(
            AddressFamily::Netlink,
            SockType::Raw,
            SockFlag::SOCK_CLOEXEC,
            SockProtocol::NetlinkNetFilter,
        )?;
        bind(fd.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
        // A transaction is one datagram. With many services it is large.
        setsockopt(&fd, sockopt::SndBufForce, &(4 << 20))?;
        // The kernel replies at once. The timeout only keeps a lost reply from blocking the thread forever.
        setsockopt(
            &fd,
            sockopt::ReceiveTimeout,
            &nix::sys::time::TimeVal::new(5, 0),
        )?;
        Ok(Self {
            fd,
            generation: None,
            has_udp: false,
            counted: 0,
            slots: Slots::new(),
        })
    }

    /// Returns the bare socket.
    pub(super) fn into_fd(self) -> OwnedFd {
        self.fd
    }

    /// Changes the virtual addresses in one transaction. The first change on a socket must be a reset.
    ///
    /// # Errors
    /// The kernel's refusal. Nothing is changed then.
    pub fn change_vips(&mut self, change: &VipChange) -> io::Result<()> {
        if change.is_empty() {
            return Ok(());
        }
        let families = match change.ipv6 {
            true => &[libc::AF_INET, libc::AF_INET6][..],
            false => &[libc::AF_INET],
        };
        if change.reset {
            // The counter goes with the table.
            self.count_udp(families);
            self.counted = 0;
        }
        self.generation = None;
        let (bytes, slots) = transaction(change, &self.slots);
        self.commit(&bytes)?;
        if change.reset {
            self.slots.clear();
        }
        for vip in &change.del {
            self.slots.remove(vip);
        }
        self.slots.extend(slots);
        self.generation = self.read_generation().ok();
        if change.withdraws && self.count_udp(families) {
            let remaining = Cell::new(false);
            let is_stale = |flow: Flow| {
                let is_stale = change.is_stale(flow);
                let is_counted = !flow.to.ip().is_loopback();
                remaining.set(remaining.get() || is_counted && !is_stale);
                is_stale
            };
            match self.forget_flows(families, is_stale) {
                Ok(()) => self.has_udp = remaining.get(),
                Err(error) => {
                    tracing::warn!(%error, "UDP flows to a task that has ended may continue");
                }
            }
        }
        Ok(())
    }

    /// Sends a transaction and returns its result.
    pub(super) fn commit(&self, transaction: &[u8]) -> io::Result<()> {
        self.send(transaction)?;
        // The kernel has queued all replies by now. One message's refusal cancels the transaction, even if another
        // message was acknowledged.
        let mut all = self.receive(MsgFlags::empty())?;
        while let Ok(more) = self.receive(MsgFlags::MSG_DONTWAIT) {
            all.extend(more);
        }
        if let Some(errno) = all.iter().find_map(|reply| match reply {
            Reply::Refused(errno) => Some(*errno),
            _ => None,
        }) {
            return Err(io::Error::from_raw_os_error(errno));
        }
        Ok(())
    }

    /// Returns true if the namespace may have UDP flows.
    fn count_udp(&mut self, families: &[i32]) -> bool {
        let mut counted = 0;
        for request in families.iter().copied().flat_map(counter_requests) {
            // Fails if the family has no table.
            let _ = self.request(&request, |_, rule| {
                counted += counter_of(rule).unwrap_or_default();
            });
        }
        self.has_udp |= counted != self.counted;
        self.counted = counted;
        self.has_udp
    }

    /// Returns true if no other program has changed the namespace's rules since the last transaction of this socket.
    #[must_use]
    pub fn is_unchanged(&self) -> bool {
        self.generation.is_some() && self.read_generation().ok() == self.generation
    }

    /// Returns the number of the namespace's last transaction.
    pub(super) fn read_generation(&self) -> io::Result<u32> {
        self.send(&Batch::get_generation())?;
        loop {
            for reply in self.receive(MsgFlags::empty())? {
                match reply {
                    Reply::Generation(n) => return Ok(n),
                    Reply::Refused(errno) => return Err(io::Error::from_raw_os_error(errno)),
                    Reply::Ack | Reply::Other => {}
                }
            }
        }
    }

    pub(super) fn send(&self, bytes: &[u8]) -> io::Result<()> {
        sendto(
            self.fd.as_raw_fd(),
            bytes,
            &NetlinkAddr::new(0, 0),
            MsgFlags::empty(),
        )?;
        Ok(())
    }

    fn receive(&self, flags: MsgFlags) -> io::Result<Vec<Reply>> {
        let mut buffer = [0; 8192];
        let n = self.receive_into(&mut buffer, flags)?;
        Ok(replies(buffer.get(..n).unwrap_or_default()))
    }

    pub(super) fn receive_into(&self, buffer: &mut [u8], flags: MsgFlags) -> io::Result<usize> {
        Ok(recv(self.fd.as_raw_fd(), buffer, flags)?)
    }
}
