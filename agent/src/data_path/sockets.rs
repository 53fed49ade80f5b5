//! Sends and receives probes.

use super::DataPathEnd;
use super::packet::{CONTENT_BYTES, ETHER_TYPE, HEADER_BYTES, Probe};
use api::message;
use api::model::{Message, PROBE_VNI};
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt};
use nix::sys::time::TimeSpec;
use overlay::linux::{Ns, Rtnl};
use rtnetlink::LinkVxlan;
use socket2::{Domain, Socket, Type};
use std::io::{self, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::Instant;

pub fn port_taken(port: u16) -> Message {
    message!(
        "another program uses {port}/udp, so networks and published ports don't reach other nodes";
        "find it with `ss -lunp` and stop it"
    )
}

/// Reason that this node can't receive probes.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{}", port_taken(*.0))]
    PortTaken(u16),
    /// The kernel removes the link of an earlier daemon with a delay.
    #[error("another link has the VNI of the probes")]
    LinkExists,
    #[error("can't create the link: {0}")]
    Link(rtnetlink::Error),
    #[error("can't open a packet socket: {0}")]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Namespace(#[from] overlay::Error),
}

/// A probe that has arrived.
pub struct Received {
    pub probe: Probe,
    /// Time at which the kernel received it. A busy daemon reads it much later, and that wait is no distance.
    pub at: Instant,
}

/// Socket at which probes arrive.
pub struct Receiver {
    socket: AsyncFd<Socket>,
    /// Mount point and inode of the tunnel's namespace, if the socket is there.
    tunnel: Option<(PathBuf, u64)>,
}

impl Receiver {
    /// Opens a UDP socket in the tunnel's namespace.
    pub fn in_tunnel(path: &Path, end: DataPathEnd) -> Result<Self, OpenError> {
        let inode = path.metadata()?.ino();
        let socket = Ns::open(path)?.run(|| Ok(UdpSocket::bind((end.addr, end.port))))??;
        socket.set_nonblocking(true)?;
        Self::new(socket.into(), Some((path.into(), inode)))
    }

    /// Returns true if the socket belongs to a tunnel that has been closed.
    pub fn is_outdated(&self) -> bool {
        let is_gone = |(path, inode): &(PathBuf, u64)| {
            !path.metadata().is_ok_and(|file| file.ino() == *inode)
        };
        self.tunnel.as_ref().is_some_and(is_gone)
    }

    /// Sends packets through the tunnel without waiting.
    pub fn send(&self, end: DataPathEnd, peer: Ipv4Addr, packets: &[Vec<u8>]) -> io::Result<()> {
        let to = SocketAddrV4::new(peer, end.port).into();
        let send = |packet: &Vec<u8>| self.socket.get_ref().send_to(packet, &to).map(drop);
        packets.iter().try_for_each(send)
    }

    /// Opens a socket on a VXLAN link that shares this UDP port with the networks. The link is alone in a namespace without a
    /// name, so the kernel removes both when the socket closes.
    pub async fn open(port: u16) -> Result<Self, OpenError> {
        let ns = Ns::anonymous()?;
        // The request goes to the host's namespace, so that the link's UDP socket is there.
        let host = Rtnl::open_here(&tokio::runtime::Handle::current())?;
        let link = LinkVxlan::new("probes", PROBE_VNI)
            .port(port)
            .learning(false)
            .setns_by_fd(ns.as_fd().as_raw_fd())
            .up();
        let added = host.link().add(link.build()).execute().await;
        added.map_err(|error| match &error {
            rtnetlink::Error::NetlinkError(message) => match message.to_io().kind() {
                io::ErrorKind::AddrInUse => OpenError::PortTaken(port),
                io::ErrorKind::AlreadyExists => OpenError::LinkExists,
                _ => OpenError::Link(error),
            },
            _ => OpenError::Link(error),
        })?;
        let protocol = i32::from(ETHER_TYPE.to_be()).into();
        let kind = Type::DGRAM.nonblocking();
        let socket = ns.run(|| Ok(Socket::new(Domain::PACKET, kind, Some(protocol))))??;
        Self::new(socket, None)
    }

    fn new(socket: Socket, tunnel: Option<(PathBuf, u64)>) -> Result<Self, OpenError> {
        setsockopt(&socket, sockopt::ReceiveTimestampns, &true).map_err(io::Error::from)?;
        // SAFETY: the descriptor is open, and the AsyncFd owns it until it is dropped.
        let registered = unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) };
        let socket = registered.map_err(io::Error::from)?;
        Ok(Self { socket, tunnel })
    }

    /// Waits for a packet. Returns `None` if it is no probe. Cancel-safe.
    pub async fn next(&self) -> Option<Received> {
        let mut content = [0; HEADER_BYTES + CONTENT_BYTES];
        let read = self.socket.async_io(Interest::READABLE, |socket| {
            read_packet(socket, &mut content)
        });
        let (len, at) = read.await.ok()?;
        // A VXLAN link removes the headers.
        let start = self.tunnel.as_ref().map_or(0, |_| HEADER_BYTES);
        let probe = Probe::decode(content.get(start..len)?)?;
        Some(Received { probe, at })
    }
}

/// Reads the start of a packet. Returns the number of bytes read, and the time of the packet's arrival.
fn read_packet(socket: &Socket, content: &mut [u8]) -> io::Result<(usize, Instant)> {
    let mut parts = [IoSliceMut::new(content)];
    let mut space = nix::cmsg_space!(TimeSpec);
    let flags = MsgFlags::empty();
    let message = recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut space), flags)?;
    let age = message.cmsgs()?.find_map(|part| match part {
        ControlMessageOwned::ScmTimestampns(stamp) => {
            (UNIX_EPOCH + Duration::from(stamp)).elapsed().ok()
        }
        _ => None,
    });
    // This clock is read second, so a delay between the two makes the sample longer. Only the shortest sample counts.
    let now = Instant::now();
    let at = age.and_then(|age| now.checked_sub(age)).unwrap_or(now);
    Ok((message.bytes, at))
}

/// Sends packets to a peer's VXLAN port without waiting. The socket closes at once, so no port stays open.
pub fn send(end: DataPathEnd, peer: Ipv4Addr, packets: &[Vec<u8>]) -> io::Result<()> {
    let socket = UdpSocket::bind((end.local, 0))?;
    socket.set_nonblocking(true)?;
    allow_fragments(&socket)?;
    let send = |packet: &Vec<u8>| socket.send_to(packet, (peer, end.port)).map(drop);
    packets.iter().try_for_each(send)
}

/// Clears the flag "don't fragment", which the packets of VXLAN links don't have either.
pub fn allow_fragments(socket: &impl AsRawFd) -> io::Result<()> {
    let value: libc::c_int = libc::IP_PMTUDISC_DONT;
    // SAFETY: the descriptor is open, and the pointer and the length are those of `value`, which outlives the call.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_IP,
            libc::IP_MTU_DISCOVER,
            (&raw const value).cast(),
            size_of_val(&value) as libc::socklen_t,
        )
    };
    Ok(nix::errno::Errno::result(result).map(drop)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_path::packet::{Size, Times};

    #[tokio::test]
    async fn a_probe_that_is_read_late_has_the_time_of_its_arrival() {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        socket.set_nonblocking(true).unwrap();
        let end = DataPathEnd {
            addr: Ipv4Addr::LOCALHOST,
            local: Ipv4Addr::LOCALHOST,
            port: socket.local_addr().unwrap().port(),
        };
        let receiver = Receiver::new(socket.into(), Some((PathBuf::new(), 0))).unwrap();
        let probe = Probe {
            sender: end.addr,
            size: Size::Small,
            times: Times::default(),
        };
        // The kernel begins to stamp packets shortly after the first socket has asked for it.
        for _ in 0..100 {
            send(end, end.addr, &[probe.encode(None)]).unwrap();
            // Stands for a daemon that waits for the CPU.
            tokio::time::sleep(Duration::from_millis(20)).await;
            let read_at = Instant::now();
            let received = receiver.next().await.unwrap();
            assert_eq!(received.probe, probe);
            if received.at < read_at {
                return;
            }
        }
        panic!("each probe had the time at which it was read");
    }
}
