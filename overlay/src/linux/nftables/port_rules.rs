//! Replaces the rules of published ports over netlink. The result equals that of the rules' text for the `nft` program,
//! which reads all chains of the host before each change.

use super::batch::{ACK, APPEND, Attrs, Batch, CREATE, Kind, REG};
use crate::{
    Protocol,
    plan::{INGRESS_TABLE, PortRule},
};

/// Returns the transaction that replaces the rules of these chains.
pub(super) fn transaction(chains: &[(String, Vec<PortRule>)]) -> Vec<u8> {
    let mut batch = Batch::begin();
    for (at, (chain, rules)) in chains.iter().enumerate() {
        let place = |a: &mut Attrs| {
            a.text(1, INGRESS_TABLE);
            a.text(2, chain);
        };
        batch.message(
            libc::AF_INET,
            Kind::DelRule,
            if at == 0 { ACK } else { 0 },
            place,
        );
        for rule in rules {
            batch.message(libc::AF_INET, Kind::NewRule, CREATE | APPEND, |a| {
                place(a);
                a.nest(4, |a| expressions(a, rule));
            });
        }
    }
    batch.end()
}

fn expressions(a: &mut Attrs, rule: &PortRule) {
    if let Some(addr) = rule.addr {
        // The destination address.
        a.load_header(16, 4);
        a.compare(libc::NFT_CMP_EQ, &addr.octets());
    }
    if rule.weight < rule.total {
        a.load_random(rule.total);
        // The kernel compares bytes, so the number must be big-endian.
        a.expr("byteorder", |a| {
            a.be32(1, REG);
            a.be32(2, REG);
            a.be32(3, 1); // host to network
            a.be32(4, 4);
            a.be32(5, 4);
        });
        a.compare(libc::NFT_CMP_LT, &rule.weight.to_be_bytes());
    }
    a.match_protocol(match rule.protocol {
        Protocol::Tcp => 6,
        Protocol::Udp => 17,
        Protocol::Sctp => 132,
    });
    a.translate_destination(rule.to);
}
