//! Settings of the kernel's WireGuard device, over generic netlink.

use super::{KEEPALIVE, Peer, TunnelSettings};
use crate::{Error, Result, linux::netns::Ns};
use netlink_packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload, NetlinkSerializable,
};
use netlink_packet_generic::{
    GenlMessage,
    ctrl::{GenlCtrl, GenlCtrlCmd, nlas::GenlCtrlAttrs},
};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute,
    WireguardCmd, WireguardDeviceFlags, WireguardMessage, WireguardPeer, WireguardPeerAttribute,
    WireguardPeerFlags,
};
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, sendto,
    socket,
};
use std::{
    io,
    net::{IpAddr, Ipv4Addr},
    os::fd::{AsRawFd, OwnedFd},
};

/// Number of peers in one message, which holds at most 64 KiB.
const PEERS_MAX: usize = 200;
/// Id of the family that knows the ids of the others.
const CONTROL: u16 = 16;

/// Sets the keys and the peers of `device`. Unchanged peers keep their sessions, also those from an earlier daemon.
pub(super) fn set(ns: &Ns, device: &str, settings: &TunnelSettings) -> Result<()> {
    let result = ns.run(|| Ok(send(device, settings)))?;
    result.map_err(Error::io("setting the keys of the encrypted link"))
}

fn send(device: &str, settings: &TunnelSettings) -> io::Result<()> {
    let socket = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkGeneric,
    )?;
    bind(socket.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
    let family = family(&socket)?;
    let call = |cmd, flags, mut attributes: Vec<_>| {
        attributes.insert(0, WireguardAttribute::IfName(device.into()));
        let message = GenlMessage::from_payload(WireguardMessage { cmd, attributes });
        request(&socket, family, flags, message)
    };
    let replies = call(WireguardCmd::GetDevice, NLM_F_DUMP, Vec::new())?;
    let present = Vec::from_iter(
        replies
            .into_iter()
            .flat_map(|reply| reply.payload.attributes),
    );
    let mut old = Vec::new();
    if present.contains(&WireguardAttribute::PublicKey(settings.keys.public))
        && present.contains(&WireguardAttribute::ListenPort(settings.port))
    {
        for attribute in &present {
            if let WireguardAttribute::Peers(peers) = attribute {
                old.extend(peers.iter().filter_map(read_peer));
            }
        }
        // A peer that is split over two messages has its address in the second part.
        old.reverse();
        old.dedup_by_key(|(_, key)| *key);
    } else {
        // A new key ends all sessions. Peers that are added again are contacted at once.
        let own = vec![
            WireguardAttribute::PrivateKey(settings.keys.private.to_bytes()),
            WireguardAttribute::ListenPort(settings.port),
            WireguardAttribute::Flags(WireguardDeviceFlags::ReplacePeers),
        ];
        call(WireguardCmd::SetDevice, NLM_F_ACK, own)?;
    }
    let (removed, added) = settings.changes_from(&old);
    let removed = removed.into_iter().map(|key| {
        WireguardPeer(vec![
            WireguardPeerAttribute::PublicKey(key),
            WireguardPeerAttribute::Flags(WireguardPeerFlags::RemoveMe),
        ])
    });
    let added = added.into_iter().map(|(addr, key)| {
        let allowed = WireguardAllowedIp(vec![
            WireguardAllowedIpAttr::Family(WireguardAddressFamily::Ipv4),
            WireguardAllowedIpAttr::IpAddr(addr.into()),
            WireguardAllowedIpAttr::Cidr(32),
        ]);
        WireguardPeer(vec![
            WireguardPeerAttribute::PublicKey(key),
            WireguardPeerAttribute::Endpoint((addr, settings.port).into()),
            WireguardPeerAttribute::PersistentKeepalive(KEEPALIVE),
            WireguardPeerAttribute::AllowedIps(vec![allowed]),
        ])
    });
    for peers in Vec::from_iter(removed.chain(added)).chunks(PEERS_MAX) {
        call(
            WireguardCmd::SetDevice,
            NLM_F_ACK,
            vec![WireguardAttribute::Peers(peers.to_vec())],
        )?;
    }
    Ok(())
}

/// Returns a peer's address and key. A peer without an address gets one that no node has.
fn read_peer(peer: &WireguardPeer) -> Option<Peer> {
    let (mut addr, mut key) = (Ipv4Addr::UNSPECIFIED, None);
    for attribute in &peer.0 {
        match attribute {
            WireguardPeerAttribute::PublicKey(found) => key = Some(*found),
            WireguardPeerAttribute::AllowedIps(allowed) => {
                for part in allowed.iter().flat_map(|allowed| &allowed.0) {
                    if let WireguardAllowedIpAttr::IpAddr(IpAddr::V4(found)) = part {
                        addr = *found;
                    }
                }
            }
            _ => {}
        }
    }
    Some((addr, key?))
}

/// Returns the id of the family `wireguard`.
fn family(socket: &OwnedFd) -> io::Result<u16> {
    let message = GenlCtrl {
        cmd: GenlCtrlCmd::GetFamily,
        nlas: vec![GenlCtrlAttrs::FamilyName("wireguard".into())],
    };
    let reply = request(
        socket,
        CONTROL,
        NLM_F_ACK,
        GenlMessage::from_payload(message),
    )?
    .pop();
    let reply = reply
        .map(|message| message.payload.nlas)
        .unwrap_or_default();
    let id = reply.into_iter().find_map(|attribute| match attribute {
        GenlCtrlAttrs::FamilyId(id) => Some(id),
        _ => None,
    });
    id.ok_or_else(|| io::ErrorKind::NotFound.into())
}

/// Sends a request and waits until it is done. Returns the replies.
fn request<T>(
    socket: &OwnedFd,
    family: u16,
    flags: u16,
    message: GenlMessage<T>,
) -> io::Result<Vec<GenlMessage<T>>>
where
    T: std::fmt::Debug,
    GenlMessage<T>: NetlinkSerializable + netlink_packet_core::NetlinkDeserializable,
{
    let mut message = NetlinkMessage::from(message);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    message.header.message_type = family;
    let mut buffer = vec![0; message.buffer_len()];
    message.serialize(&mut buffer);
    let to = NetlinkAddr::new(0, 0);
    sendto(socket.as_raw_fd(), &buffer, &to, MsgFlags::empty())?;
    let mut replies = Vec::new();
    loop {
        let mut buffer = vec![0; 1 << 16];
        let n = recv(socket.as_raw_fd(), &mut buffer, MsgFlags::empty())?;
        let mut rest = buffer.get(..n).unwrap_or_default();
        while !rest.is_empty() {
            let message = NetlinkMessage::<GenlMessage<T>>::deserialize(rest);
            let message = message.map_err(io::Error::other)?;
            let len = usize::try_from(message.header.length).unwrap_or(usize::MAX);
            match message.payload {
                NetlinkPayload::Error(error) if error.code.is_none() => return Ok(replies),
                NetlinkPayload::Done(_) => return Ok(replies),
                NetlinkPayload::Error(error) => return Err(error.to_io()),
                NetlinkPayload::InnerMessage(message) => replies.push(message),
                _ => {}
            }
            rest = rest.get(len.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}
