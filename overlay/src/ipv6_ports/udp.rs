//! UDP packets over IPv6. Each client gets a socket of its own, by which its answers are recognised.

use super::{Target, bind_ipv6};
use nix::{
    cmsg_space,
    sys::socket::{
        ControlMessage, ControlMessageOwned, MsgFlags, SockType, SockaddrIn6, recvmsg, sendmsg,
        setsockopt, sockopt,
    },
};
use std::{
    collections::HashMap,
    io::{self, IoSlice, IoSliceMut},
    net::{Ipv6Addr, SocketAddrV6, UdpSocket as StdSocket},
    os::fd::{AsRawFd, OwnedFd},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::Interest,
    net::UdpSocket,
    sync::oneshot,
    task::JoinSet,
    time::{sleep, timeout},
};

/// Maximum number of clients of one port. Packets of others are dropped.
const CLIENTS_MAX: usize = 1_024;
/// Time without an answer after which a client is forgotten.
const IDLE: Duration = Duration::from_secs(60);
/// Time for which answers are still passed on after another process has taken over.
const HANDOVER: Duration = Duration::from_secs(2);
/// Pause after a socket error, which keeps a lasting error from using up the processor.
const PAUSE: Duration = Duration::from_millis(100);

/// Binds a port of all IPv6 addresses. Each packet then comes with the address that it was sent to.
pub(super) fn bind(port: u16) -> io::Result<OwnedFd> {
    let socket = bind_ipv6(SockType::Datagram, port)?;
    setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?;
    Ok(socket)
}

/// Client, and the address of this host that it sends to. Answers have to come from there, and the host may have several.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Client {
    addr: SocketAddrV6,
    sends_to: Ipv6Addr,
}

/// Receives a packet. Returns its length and its sender.
async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Client)> {
    let receive = || {
        let mut parts = [IoSliceMut::new(buffer)];
        let mut space = cmsg_space!(libc::in6_pktinfo);
        let flags = MsgFlags::MSG_DONTWAIT;
        let fd = socket.as_raw_fd();
        let message = recvmsg::<SockaddrIn6>(fd, &mut parts, Some(&mut space), flags)?;
        let info = message.cmsgs()?.find_map(|part| match part {
            ControlMessageOwned::Ipv6PacketInfo(info) => Some(info.ipi6_addr.s6_addr),
            _ => None,
        });
        match (message.address, info) {
            (Some(addr), Some(sends_to)) => {
                let client = Client {
                    addr: addr.into(),
                    sends_to: sends_to.into(),
                };
                Ok((message.bytes, client))
            }
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    };
    socket.async_io(Interest::READABLE, receive).await
}

/// Sends a packet to a client from the address that it knows.
async fn send(socket: &UdpSocket, packet: &[u8], client: Client) -> io::Result<()> {
    let info = libc::in6_pktinfo {
        ipi6_addr: libc::in6_addr {
            s6_addr: client.sends_to.octets(),
        },
        ipi6_ifindex: client.addr.scope_id(),
    };
    let send = || {
        let parts = [IoSlice::new(packet)];
        let from = [ControlMessage::Ipv6PacketInfo(&info)];
        let to = SockaddrIn6::from(client.addr);
        let flags = MsgFlags::MSG_DONTWAIT;
        sendmsg(socket.as_raw_fd(), &parts, &from, flags, Some(&to))?;
        Ok(())
    };
    socket.async_io(Interest::WRITABLE, send).await
}

/// Passes packets on until `finishing` ends, and the answers back.
pub(super) async fn serve(socket: UdpSocket, target: Target, mut finishing: oneshot::Receiver<()>) {
    let socket = Arc::new(socket);
    let mut clients: HashMap<Client, Arc<UdpSocket>> = HashMap::new();
    let mut answering = JoinSet::new();
    let mut buffer = vec![0; usize::from(u16::MAX)];
    loop {
        tokio::select! {
            _ = &mut finishing => break,
            Some(done) = answering.join_next(), if !answering.is_empty() => {
                if let Ok(client) = done {
                    clients.remove(&client);
                }
            }
            received = receive(&socket, &mut buffer) => {
                let Ok((n, from)) = received else {
                    sleep(PAUSE).await;
                    continue;
                };
                let server = match clients.get(&from) {
                    Some(server) => server.clone(),
                    None if clients.len() >= CLIENTS_MAX => continue,
                    None => {
                        let Ok(server) = connect(target) else { continue };
                        let server = Arc::new(server);
                        clients.insert(from, server.clone());
                        answering.spawn(answer(socket.clone(), server.clone(), from));
                        server
                    }
                };
                // Fails while no task is ready.
                let _ = server.send(buffer.get(..n).unwrap_or_default()).await;
            }
        }
    }
    if !answering.is_empty() {
        sleep(HANDOVER).await;
    }
}

fn connect(target: Target) -> io::Result<UdpSocket> {
    let socket = StdSocket::bind((target.source(), 0))?;
    socket.connect(target.to)?;
    socket.set_nonblocking(true)?;
    UdpSocket::from_std(socket)
}

/// Sends the answers of `server` to a client until there are none for a while. Returns the client.
async fn answer(socket: Arc<UdpSocket>, server: Arc<UdpSocket>, client: Client) -> Client {
    let mut buffer = vec![0; usize::from(u16::MAX)];
    while let Ok(received) = timeout(IDLE, server.recv(&mut buffer)).await {
        match received {
            Ok(n) => {
                let answer = buffer.get(..n).unwrap_or_default();
                let _ = send(&socket, answer, client).await;
            }
            // Refused while no task is ready.
            Err(_) => sleep(PAUSE).await,
        }
    }
    client
}
