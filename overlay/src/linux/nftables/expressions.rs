//! Expressions that several kinds of rules use. Values pass from one to the next in the register [`REG`].

use super::batch::{Attrs, REG};
use std::net::SocketAddrV4;

/// `NFT_REG_2`.
const PORT_REG: u32 = 2;

impl Attrs<'_> {
    /// Loads a constant.
    pub fn load_bytes(&mut self, register: u32, value: &[u8]) {
        self.expr("immediate", |a| {
            a.be32(1, register);
            a.nest(2, |a| a.bytes(1, value));
        });
    }

    /// Loads bytes of the IP header.
    pub fn load_header(&mut self, offset: u32, len: u32) {
        self.expr("payload", |a| {
            a.be32(1, REG);
            a.be32(2, 1); // network header
            a.be32(3, offset);
            a.be32(4, len);
        });
    }

    /// Ends the rule unless the network header has these bytes at an offset.
    pub fn match_header(&mut self, offset: u32, value: &[u8]) {
        self.load_header(offset, u32::try_from(value.len()).unwrap_or(u32::MAX));
        self.compare(libc::NFT_CMP_EQ, value);
    }

    /// Sends the connection to the loaded address.
    pub fn translate_address(&mut self, family: i32) {
        self.expr("nat", |a| {
            a.be32(1, 1); // destination
            a.be32(2, family.unsigned_abs());
            a.be32(3, REG);
        });
    }

    /// Sends the connection to another address and port.
    pub fn translate_destination(&mut self, to: SocketAddrV4) {
        self.load_bytes(REG, &to.ip().octets());
        self.load_bytes(PORT_REG, &to.port().to_be_bytes());
        self.expr("nat", |a| {
            a.be32(1, 1); // destination
            a.be32(2, libc::AF_INET.unsigned_abs());
            a.be32(3, REG);
            a.be32(5, PORT_REG);
        });
    }

    /// Ends the rule unless the transport header has these bytes at an offset.
    pub fn match_transport_header(&mut self, offset: u32, value: &[u8]) {
        self.expr("payload", |a| {
            a.be32(1, REG);
            a.be32(2, 2); // transport header
            a.be32(3, offset);
            a.be32(4, u32::try_from(value.len()).unwrap_or(u32::MAX));
        });
        self.compare(libc::NFT_CMP_EQ, value);
    }

    /// Drops the packet.
    pub fn drop_packet(&mut self) {
        self.verdict(libc::NF_DROP);
    }

    /// Ends the chain, and lets the packet pass.
    pub fn accept_packet(&mut self) {
        self.verdict(libc::NF_ACCEPT);
    }

    fn verdict(&mut self, code: i32) {
        self.expr("immediate", |a| {
            a.be32(1, 0); // verdict register
            a.nest(2, |a| a.nest(2, |a| a.be32(1, code.unsigned_abs())));
        });
    }

    /// Clears the bits of the loaded value that `mask` lacks.
    pub fn mask(&mut self, mask: &[u8]) {
        self.expr("bitwise", |a| {
            a.be32(1, REG);
            a.be32(2, REG);
            a.be32(3, u32::try_from(mask.len()).unwrap_or(u32::MAX));
            a.nest(4, |a| a.bytes(1, mask));
            a.nest(5, |a| a.bytes(1, &vec![0; mask.len()]));
        });
    }

    /// Loads a random number below `limit`, in the host's byte order.
    pub fn load_random(&mut self, limit: u32) {
        self.expr("numgen", |a| {
            a.be32(1, REG);
            a.be32(2, limit);
            a.be32(3, 1); // random
        });
    }

    /// Ends the rule unless the comparison holds. `operator` is one of `NFT_CMP_*`.
    pub fn compare(&mut self, operator: i32, value: &[u8]) {
        self.expr("cmp", |a| {
            a.be32(1, REG);
            a.be32(2, operator.unsigned_abs());
            a.nest(3, |a| a.bytes(1, value));
        });
    }

    /// Ends the rule unless the packet has this transport protocol.
    pub fn match_protocol(&mut self, number: u8) {
        self.expr("meta", |a| {
            a.be32(2, 16); // l4proto
            a.be32(1, REG);
        });
        self.compare(libc::NFT_CMP_EQ, &[number]);
    }
}
