//! Table in a container's namespace that leads the resolver's address to the port that the resolver has bound.
//!
//! ```text
//! table ip clusterd_resolver {
//!   flags owner
//!   chain output { type nat hook output priority -101; ip daddr 127.0.0.11 udp dport 53 dnat to 127.0.0.11:4; … tcp … }
//! }
//! ```
//! The table belongs to the netlink socket that has created it. A container with `NET_ADMIN` can't change it, and
//! `nft flush ruleset` skips it. The kernel deletes it when the last holder closes that socket.

use super::{
    batch::{ACK, Batch, CREATE, Hook, Kind, Table},
    socket::NftSocket,
};
use std::{io, net::SocketAddrV4, os::fd::OwnedFd};

const TABLE: Table = Table {
    family: libc::AF_INET,
    name: "clusterd_resolver",
};
const CHAIN: &str = "output";
/// `NFT_TABLE_F_OWNER`.
const OWNED: u32 = 2;
/// Precedes the container's own NAT rules, which may redirect all of port 53.
const PRIORITY: i32 = -101;

/// Translates `from` to `to` in the calling thread's namespace, for as long as the returned socket is open.
pub(in crate::linux) fn redirect_resolver(
    from: SocketAddrV4,
    to: SocketAddrV4,
) -> io::Result<OwnedFd> {
    let mut batch = Batch::begin();
    batch.message(TABLE.family, Kind::NewTable, CREATE | ACK, |a| {
        a.text(1, TABLE.name);
        a.be32(2, OWNED);
    });
    batch.base_chain(TABLE, CHAIN, Hook::NatOutput, PRIORITY);
    for protocol in [6, 17] {
        batch.rule(TABLE, CHAIN, |a| {
            // The destination address and port.
            a.match_header(16, &from.ip().octets());
            a.match_protocol(protocol);
            a.match_transport_header(2, &from.port().to_be_bytes());
            a.translate_destination(to);
        });
    }
    let socket = NftSocket::open()?;
    socket.commit(&batch.end())?;
    Ok(socket.into_fd())
}
