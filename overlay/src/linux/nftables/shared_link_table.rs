//! Table in a network's namespace that joins one task's port on the bridge with its link to the host.
//!
//! ```text
//! table netdev PORT {
//!   chain task { type filter hook ingress device PORT
//!     arp daddr ip GATEWAY            arp saddr ip set OUTER fwd to LINK
//!     ether daddr != GATEWAY_MAC      accept
//!     arp                             arp saddr ip set OUTER fwd to LINK
//!     ip saddr INNER                  ip saddr set OUTER     fwd to LINK
//!     drop }
//!   chain host { type filter hook ingress device LINK
//!     arp daddr ip OUTER              arp daddr ip set INNER fwd to PORT
//!     ip daddr OUTER                  ip daddr set INNER     fwd to PORT
//!     drop }
//! }
//! ```
//! `INNER` is the task's address on the network, and `OUTER` its address for the host. The translation keeps no state, so it
//! also has to change the header that an ICMP error quotes. The rules see the frames of one port only, so no other task can
//! use the link.

use super::{
    batch::{Attrs, Batch, Hook, REG, Table},
    socket::NftSocket,
};
use crate::plan::SharedLink;
use std::{io, net::Ipv4Addr};

const FROM_TASK: &str = "task";
const FROM_HOST: &str = "host";
const IPV4: u16 = 0x0800;
const ARP: u16 = 0x0806;
const ICMP: u8 = 1;
/// Types of the ICMP messages that quote a header: unreachable, time exceeded and parameter problem.
const ICMP_ERRORS: [u8; 3] = [3, 11, 12];
/// Offsets in the IPv4 header.
const IP_FRAGMENT: u32 = 6;
const IP_CHECKSUM: u32 = 10;
/// Offsets of the checksum and of the quoted header in an ICMP error.
const ICMP_CHECKSUM: u32 = 2;
const QUOTED: u32 = 8;
/// `NFT_PAYLOAD_L4CSUM_PSEUDOHDR`: the checksums of TCP and UDP cover the addresses too.
const PSEUDO_HEADER: u32 = 1;

/// Offsets of the sender's or the receiver's address.
#[derive(Clone, Copy)]
struct Field {
    ip: u32,
    arp: u32,
}

const SOURCE: Field = Field { ip: 12, arp: 14 };
const DESTINATION: Field = Field { ip: 16, arp: 24 };

/// Translation of the packets of one direction.
struct Direction {
    chain: &'static str,
    /// Place of the task's address.
    field: Field,
    /// Place of the task's address in a quoted header, which has travelled the other way.
    quoted_field: Field,
    from: Ipv4Addr,
    to: Ipv4Addr,
    /// Index of the link that sends the packets on.
    out: u32,
}

/// A link in the network's namespace.
#[derive(Debug, Clone, Copy)]
pub struct Port<'a> {
    pub name: &'a str,
    pub index: u32,
}

impl NftSocket {
    /// Creates or replaces the rules between a task's port on the bridge and its link to the host.
    ///
    /// # Errors
    /// The kernel's refusal. Nothing is changed then.
    pub fn join_ports(&self, link: &SharedLink, task: Port, host: Port) -> io::Result<()> {
        let table = table(task.name);
        let outbound = Direction {
            chain: FROM_TASK,
            field: SOURCE,
            quoted_field: DESTINATION,
            from: link.inner.addr(),
            to: link.outer,
            out: host.index,
        };
        let inbound = Direction {
            chain: FROM_HOST,
            field: DESTINATION,
            quoted_field: SOURCE,
            from: link.outer,
            to: link.inner.addr(),
            out: task.index,
        };
        let mut batch = Batch::begin();
        batch.reset_table(table);

        batch.base_chain(table, FROM_TASK, Hook::Ingress(task.name), 0);
        batch.rule(table, FROM_TASK, |a| {
            match_ether_type(a, ARP);
            a.match_header(DESTINATION.arp, &link.gateway.octets());
            outbound.forward_arp(a);
        });
        batch.rule(table, FROM_TASK, |a| {
            load_destination_mac(a);
            a.compare(libc::NFT_CMP_NEQ, &link.gateway_mac());
            a.accept_packet();
        });
        batch.rule(table, FROM_TASK, |a| {
            match_ether_type(a, ARP);
            outbound.forward_arp(a);
        });
        outbound.add_ip_rules(&mut batch, table);

        batch.base_chain(table, FROM_HOST, Hook::Ingress(host.name), 0);
        batch.rule(table, FROM_HOST, |a| {
            match_ether_type(a, ARP);
            a.match_header(DESTINATION.arp, &link.outer.octets());
            inbound.forward_arp(a);
        });
        inbound.add_ip_rules(&mut batch, table);
        self.commit(&batch.end())
    }

    /// Removes the rules of a task's port. Succeeds if there are none.
    ///
    /// # Errors
    /// The kernel's refusal.
    pub fn separate_ports(&self, task_port: &str) -> io::Result<()> {
        let mut batch = Batch::begin();
        batch.delete_table(table(task_port));
        self.commit(&batch.end())
    }
}

fn table(task_port: &str) -> Table<'_> {
    Table {
        family: libc::NFPROTO_NETDEV,
        name: task_port,
    }
}

impl Direction {
    fn forward_arp(&self, a: &mut Attrs) {
        self.write_addr(a, libc::NFT_PAYLOAD_NETWORK_HEADER, self.field.arp, |_| {});
        self.forward(a);
    }

    /// Appends the rules that forward IPv4, and drop all other frames.
    fn add_ip_rules(&self, batch: &mut Batch, table: Table) {
        // Later fragments have no transport header. Kernels before 5.16 would change their data in its place.
        batch.rule(table, self.chain, |a| {
            self.match_ip(a);
            a.load_header(IP_FRAGMENT, 2);
            a.mask(&0x1fff_u16.to_be_bytes());
            a.compare(libc::NFT_CMP_NEQ, &[0; 2]);
            self.forward_ip(a, 0);
        });
        for kind in ICMP_ERRORS {
            batch.rule(table, self.chain, |a| {
                a.match_protocol(ICMP);
                a.match_transport_header(0, &[kind]);
                let offset = QUOTED + self.quoted_field.ip;
                a.match_transport_header(offset, &self.from.octets());
                // The quoted header keeps its old checksum. Newer kernels refuse to update it, and Linux doesn't check it.
                self.write_addr(a, libc::NFT_PAYLOAD_TRANSPORT_HEADER, offset, |a| {
                    update_checksum(a, ICMP_CHECKSUM, 0);
                });
            });
        }
        batch.rule(table, self.chain, |a| {
            self.match_ip(a);
            self.forward_ip(a, PSEUDO_HEADER);
        });
        batch.rule(table, self.chain, |a| a.drop_packet());
    }

    fn match_ip(&self, a: &mut Attrs) {
        match_ether_type(a, IPV4);
        a.match_header(self.field.ip, &self.from.octets());
    }

    fn forward_ip(&self, a: &mut Attrs, checksum_flags: u32) {
        self.write_addr(a, libc::NFT_PAYLOAD_NETWORK_HEADER, self.field.ip, |a| {
            update_checksum(a, IP_CHECKSUM, checksum_flags);
        });
        self.forward(a);
    }

    /// Writes the new address at an offset of a header, which is one of `NFT_PAYLOAD_*_HEADER`.
    fn write_addr(&self, a: &mut Attrs, header: i32, offset: u32, more: impl FnOnce(&mut Attrs)) {
        a.load_bytes(REG, &self.to.octets());
        a.expr("payload", |a| {
            a.be32(5, REG); // source register
            a.be32(2, header.unsigned_abs());
            a.be32(3, offset);
            a.be32(4, 4);
            more(a);
        });
    }

    fn forward(&self, a: &mut Attrs) {
        a.load_bytes(REG, &self.out.to_ne_bytes());
        a.expr("fwd", |a| a.be32(1, REG));
    }
}

/// Appends the attributes with which a write to a header also updates the checksum at `offset`.
fn update_checksum(a: &mut Attrs, offset: u32, flags: u32) {
    a.be32(6, 1); // Internet checksum
    a.be32(7, offset);
    a.be32(8, flags);
}

fn match_ether_type(a: &mut Attrs, ether_type: u16) {
    a.expr("meta", |a| {
        a.be32(2, 1); // protocol
        a.be32(1, REG);
    });
    a.compare(libc::NFT_CMP_EQ, &ether_type.to_be_bytes());
}

fn load_destination_mac(a: &mut Attrs) {
    a.expr("payload", |a| {
        a.be32(1, REG);
        a.be32(2, 0); // link header
        a.be32(3, 0);
        a.be32(4, 6);
    });
}
