//! Sends a series of packets to one node in one call (UDP segmentation offload). The series passes the host's routes and
//! firewall once, and is split as late as possible.

use gotatun::{
    packet::Packet,
    udp::{UdpSend, socket::UdpSocket},
};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg};
use std::{
    io::{self, IoSlice},
    net::SocketAddr,
    os::fd::AsRawFd,
};
use tokio::io::Interest;

/// The kernel's limits for one call.
const SEGMENTS_MAX: usize = 64;
const BYTES_MAX: usize = 65_000;

/// Sending half of the tunnel's socket.
#[derive(Clone)]
pub(super) struct SegmentingSocket(pub UdpSocket);

impl UdpSend for SegmentingSocket {
    type SendManyBuf = ();

    async fn send_to(&self, packet: Packet, to: SocketAddr) -> io::Result<()> {
        self.0.send_to(packet, to).await
    }

    fn max_number_of_packets_to_send(&self) -> usize {
        2 * SEGMENTS_MAX
    }

    /// Continues past errors, so that an unreachable node costs the others no packets.
    async fn send_many_to(
        &self,
        (): &mut (),
        packets: &mut Vec<(Packet, SocketAddr)>,
    ) -> io::Result<()> {
        let (mut rest, mut result) = (packets.as_slice(), Ok(()));
        while !rest.is_empty() {
            let series;
            (series, rest) = rest.split_at(series_len(
                rest.iter().map(|(packet, to)| (packet.len(), *to)),
            ));
            // The kernel refuses a series for some links, and if its packets need fragmentation.
            if series.len() == 1 || self.send_series(series).await.is_err() {
                for (packet, to) in series {
                    result = result.and(self.0.socket().send_to(packet, to).await.map(drop));
                }
            }
        }
        packets.clear();
        result
    }

    fn local_addr(&self) -> io::Result<Option<SocketAddr>> {
        UdpSend::local_addr(&self.0)
    }
}

impl SegmentingSocket {
    async fn send_series(&self, series: &[(Packet, SocketAddr)]) -> io::Result<usize> {
        let (first, to) = &series[0];
        let size = u16::try_from(first.len()).map_err(io::Error::other)?;
        let parts: Vec<_> = series
            .iter()
            .map(|(packet, _)| IoSlice::new(packet))
            .collect();
        let socket = self.0.socket();
        let send = || {
            let (control, to) = (
                [ControlMessage::UdpGsoSegments(&size)],
                SockaddrStorage::from(*to),
            );
            Ok(sendmsg(
                socket.as_raw_fd(),
                &parts,
                &control,
                MsgFlags::MSG_DONTWAIT,
                Some(&to),
            )?)
        };
        socket.async_io(Interest::WRITABLE, send).await
    }
}

/// Returns the number of leading packets with the same size and destination that fit into one call.
fn series_len(mut packets: impl Iterator<Item = (usize, SocketAddr)>) -> usize {
    packets.next().map_or(0, |first| {
        let limit = (BYTES_MAX / first.0.max(1)).clamp(1, SEGMENTS_MAX);
        1 + packets
            .take(limit - 1)
            .take_while(|next| *next == first)
            .count()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use gotatun::{packet::PacketBufPool, udp::socket::SockOpt};

    #[tokio::test]
    async fn each_node_receives_its_packets_unchanged() {
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        let nodes = [(); 2].map(|()| std::net::UdpSocket::bind(any).unwrap());
        let sender = SegmentingSocket(UdpSocket::bind(any, SockOpt::default()).unwrap());
        let mut plan = vec![(0, 900), (0, 900), (1, 900), (0, 900), (0, 40), (0, 900)];
        plan.extend([(1, 100); SEGMENTS_MAX + 2]);
        let pool = PacketBufPool::<4096>::new(1);
        let mut packets = Vec::new();
        for (fill, &(node, size)) in (0..).zip(&plan) {
            let mut packet = pool.get();
            packet.truncate(size);
            packet.fill(fill);
            packets.push((packet, nodes[node].local_addr().unwrap()));
        }
        sender.send_many_to(&mut (), &mut packets).await.unwrap();
        for (fill, (node, size)) in (0..).zip(plan) {
            let mut buffer = [0; 2000];
            let n = nodes[node].recv(&mut buffer).unwrap();
            assert_eq!(buffer[..n], vec![fill; size]);
        }
    }
}
