//! WireGuard in this process, for kernels without it.

use super::{KEEPALIVE, TunnelSettings, segmenting::SegmentingSocket};
use crate::{Error, Result, linux::netns::Ns};
use gotatun::{
    device::{Device, DeviceBuilder, Peer},
    tun::tun_async_device::TunDevice,
    udp::{
        UdpTransportFactory, UdpTransportFactoryParams,
        socket::{UdpSocket, UdpSocketFactory},
    },
    x25519::PublicKey as Point,
};
use std::{
    fmt, fs, io,
    net::{IpAddr, Ipv4Addr},
};

/// Size of the socket's buffers in bytes. A burst of packets has to fit until a thread has time for it.
const SOCKET_BUFFER: usize = 4 << 20;

/// Opens the tunnel's UDP socket once. The device asks for it again with each new key, while its earlier tasks may still
/// hold the port.
#[derive(Default)]
struct OneSocket(Option<UdpSocket>);

impl UdpTransportFactory for OneSocket {
    type Send = SegmentingSocket;
    type Recv = UdpSocket;

    async fn bind(
        &mut self,
        params: &UdpTransportFactoryParams,
    ) -> io::Result<(SegmentingSocket, UdpSocket)> {
        if let Some(socket) = &self.0 {
            return Ok((SegmentingSocket(socket.clone()), socket.clone()));
        }
        let mut factory = UdpSocketFactory {
            recv_buffer_size: Some(SOCKET_BUFFER),
            send_buffer_size: Some(SOCKET_BUFFER),
        };
        let (socket, other) = factory.bind(params).await?;
        self.0 = Some(socket.clone());
        Ok((SegmentingSocket(socket), other))
    }
}

/// A running device.
pub(super) struct UserSpaceDevice(Device<(OneSocket, TunDevice, TunDevice)>);

impl fmt::Debug for UserSpaceDevice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UserSpaceDevice")
    }
}

/// Checks that this machine has TUN devices.
pub(super) fn check() -> Result<()> {
    let opened = fs::File::options()
        .read(true)
        .write(true)
        .open("/dev/net/tun");
    opened.map(drop).map_err(|_| Error::Kernel {
        feature: "WireGuard and no TUN devices",
        cure: "load one of them (modprobe wireguard, or modprobe tun)",
    })
}

impl UserSpaceDevice {
    /// Creates the device in a namespace. Its UDP socket is opened in that of the runtime's threads, the host's.
    pub async fn open(ns: &Ns, name: &str, port: u16) -> Result<Self> {
        let rt = tokio::runtime::Handle::current();
        let tun = ns.run(|| {
            let _runtime = rt.enter();
            TunDevice::from_name(name).map_err(failed("creating the encrypted link"))
        })?;
        let device = DeviceBuilder::new()
            .with_udp(OneSocket::default())
            .with_listen_port(port)
            .with_ip(tun)
            .build()
            .await;
        device.map(Self).map_err(failed("starting the encryption"))
    }

    /// Changes the settings from `before`. Sessions with nodes that keep their keys continue.
    pub async fn set(
        &self,
        settings: &TunnelSettings,
        before: Option<&TunnelSettings>,
    ) -> Result<()> {
        let peer = |(addr, key): (Ipv4Addr, [u8; 32])| {
            let mut peer = Peer::new(Point::from(key))
                .with_endpoint((addr, settings.port).into())
                .with_allowed_ip(IpAddr::from(addr).into());
            peer.keepalive = Some(KEEPALIVE);
            peer
        };
        let old = Vec::from_iter(before.into_iter().flat_map(|before| before.peers.clone()));
        let (removed, added) = settings.changes_from(&old);
        let added: Vec<Peer> = added.into_iter().map(peer).collect();
        let has_new_key = before.is_none_or(|before| before.keys != settings.keys);
        let changed = self.0.write(async |device| {
            if before.is_none() {
                // An earlier attempt may have failed halfway.
                device.clear_peers();
            }
            if has_new_key {
                device.set_private_key(settings.keys.private.clone()).await;
            }
            for key in &removed {
                device.remove_peer(&Point::from(*key)).await;
            }
            device.add_or_update_peers(added).await;
        });
        changed
            .await
            .map_err(failed("setting the keys of the encrypted link"))
    }

    pub async fn stop(self) {
        self.0.stop().await;
    }
}

fn failed<E: fmt::Display>(action: &'static str) -> impl FnOnce(E) -> Error {
    move |error| Error::io(action)(io::Error::other(error.to_string()))
}
