//! Looks for texts in the packets that the nodes of a lab send to each other.

use std::{
    net::Ipv4Addr,
    os::fd::AsRawFd,
    sync::{Arc, Mutex, PoisonError},
    thread,
};

use anyhow::{Context, Result};
use nix::sys::{
    socket::{
        AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, setsockopt, socket,
        sockopt,
    },
    time::TimeVal,
};
use overlay::linux::Ns;

use crate::Lab;

/// Offset of the source address in an IPv4 packet. The destination follows.
const ADDRESSES_AT: usize = 12;

/// Numbers of packets. Each counts at two ports of the switch.
#[derive(Debug, Default)]
pub struct Counts {
    pub all: u64,
    /// Number of packets that contain one of the texts.
    pub marked: u64,
}

/// A capture on the lab's switch. Its thread ends after the drop.
pub struct Capture(Arc<Mutex<Counts>>);

impl Capture {
    /// Starts to look for `markers`.
    pub fn start(lab: &Lab, markers: &'static [&str]) -> Result<Self> {
        let switch = lab.record().switch.context("the lab has no switch")?;
        let namespace = Ns::open(format!("/proc/{}/ns/net", switch.pid).as_ref())?;
        let open = || {
            socket(
                AddressFamily::Packet,
                SockType::Datagram,
                SockFlag::SOCK_CLOEXEC,
                SockProtocol::EthAll,
            )
        };
        let socket = namespace.run(|| Ok(open()))??;
        setsockopt(&socket, sockopt::RcvBufForce, &(64 << 20))?;
        setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::new(0, 100_000))?;
        let nodes = Vec::from_iter(lab.nodes().map(|node| node.address()));
        let counts = Arc::<Mutex<Counts>>::default();
        let shared = Arc::downgrade(&counts);
        thread::spawn(move || {
            // Requests and rows are short, so the rest of a volume's large packets isn't searched.
            let mut buffer = [0; 1_500];
            while let Some(counts) = shared.upgrade() {
                let len = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty()).unwrap_or(0);
                let addresses = buffer[ADDRESSES_AT..][..8].as_chunks::<4>().0;
                if len > 0
                    && addresses
                        .iter()
                        .all(|address| nodes.contains(&Ipv4Addr::from(*address)))
                {
                    let text = String::from_utf8_lossy(&buffer[..len]);
                    let mut counts = counts.lock().unwrap_or_else(PoisonError::into_inner);
                    counts.all += 1;
                    counts.marked += u64::from(markers.iter().any(|marker| text.contains(marker)));
                }
            }
        });
        Ok(Self(counts))
    }

    /// Returns the counts since the last call.
    #[must_use]
    pub fn take(&self) -> Counts {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
