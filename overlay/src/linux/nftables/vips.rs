//! Table in a task's namespace that leads virtual addresses to endpoints.
//!
//! ```text
//! table ip clusterd {
//!   map vips { type ipv4_addr : verdict; elements = { VIP : goto v-VIP, … } }
//!   chain output { type nat hook output priority -100; ip protocol udp … counter; ct state new ip daddr vmap @vips }
//!   chain prerouting { … }                                               # the same, for the clients of a VPN server
//!   map v-VIP { 0 : a, 1 : b, … }
//!   chain v-VIP { dnat to numgen random mod N map @v-VIP; dnat to a }
//!   chain v-VIP { meta l4proto tcp reject with tcp reset; reject }      # no endpoint is ready
//!   chain wait { type filter hook input priority 200; ip saddr VIP tcp flags == rst|ack tcp sequence 0 drop }
//! }
//! ```
//! A change of one endpoint replaces one chain and at most two elements, in one transaction. The map's elements switch to
//! the new transaction independently of the rule: a packet that read the old rule may not find its number. The second
//! rule of the chain, which needs no map, covers it. Without that rule, the packet would be sent to the virtual address
//! itself, which no host has, and its connection would fail.
//!
//! The chain `wait` exists only during an update. It drops the refusals of new connections: those of this table, and those of
//! a new task that doesn't listen yet. The client's kernel then repeats its first packet, which gets an endpoint anew.
//!
//! A table `ip6 clusterd` does the same for networks with IPv6.

use super::batch::{
    ACK, APPEND, Attrs, Batch, CREATE, DUMP, Hook, Kind, REG, Table, attributes, standalone,
};
use crate::plan::VipChange;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// Name of the overlay's table, in tasks' namespaces and in the host's.
pub const TABLE: &str = "clusterd";

/// Message type that requests rules.
const GET_RULE: u16 = 10 << 8 | 7;
const VIPS: &str = "vips";
const WAIT: &str = "wait";
/// Chains that translate: for the task's own connections, and for those that it routes.
const BASE_CHAINS: [(&str, Hook); 2] = [
    ("output", Hook::NatOutput),
    ("prerouting", Hook::NatPrerouting),
];
/// Offsets in the TCP header.
const TCP_SEQUENCE: u32 = 4;
const TCP_FLAGS: u32 = 13;
const RST_AND_ACK: u8 = 0x14;
/// Type numbers of the `nft` program, which make `nft list` print the table readably.
const TYPE_MARK: u32 = 19;
const TYPE_VERDICT: u32 = 0xffff_ff00;
const SET_MAP: u32 = 8;
/// `NFT_GOTO`, -4.
const GOTO: u32 = 0xffff_fffc;
/// `NF_CT_STATE_BIT(IP_CT_NEW)`.
const STATE_NEW: u32 = 8;

/// Endpoints of each virtual address, in the order of their numbers in its map.
pub(super) type Slots = BTreeMap<IpAddr, Vec<IpAddr>>;

fn chain_name(vip: IpAddr) -> String {
    format!("v-{vip}")
}

/// Differences between the tables of the two address families.
#[derive(Clone, Copy)]
struct Family {
    number: i32,
    /// Type of the addresses for the `nft` program.
    addr_type: u32,
    /// Length of an address in bytes.
    addr_len: u32,
    /// Offset of the source address in a packet.
    source: u32,
    /// Offset of the destination address in a packet.
    destination: u32,
    /// Code of ICMP's message for an unreachable port.
    port_unreachable: u8,
    /// Number that refers to the map of virtual addresses within a transaction.
    vips_id: u32,
}

impl Family {
    fn table(self) -> Table<'static> {
        Table {
            family: self.number,
            name: TABLE,
        }
    }
}

const IPV4: Family = Family {
    number: libc::AF_INET,
    addr_type: 7,
    addr_len: 4,
    source: 12,
    destination: 16,
    port_unreachable: 3,
    vips_id: 1,
};
const IPV6: Family = Family {
    number: libc::AF_INET6,
    addr_type: 8,
    addr_len: 16,
    source: 8,
    destination: 24,
    port_unreachable: 4,
    vips_id: 2,
};

fn family(addr: IpAddr) -> Family {
    match addr {
        IpAddr::V4(_) => IPV4,
        IpAddr::V6(_) => IPV6,
    }
}

fn octets(addr: &IpAddr) -> Vec<u8> {
    match addr {
        IpAddr::V4(addr) => addr.octets().to_vec(),
        IpAddr::V6(addr) => addr.octets().to_vec(),
    }
}

/// Returns the transaction for `change`, and the new slots of the addresses that it sets.
pub(super) fn transaction(change: &VipChange, known: &Slots) -> (Vec<u8>, Slots) {
    let mut batch = Batch::begin();
    let families = match change.ipv6 {
        true => vec![IPV4, IPV6],
        false => vec![IPV4],
    };
    for family in families {
        // Creating an existing table succeeds. It ensures that the next message can delete the table.
        let ack = if family.number == IPV4.number { ACK } else { 0 };
        batch.message(family.number, Kind::NewTable, CREATE | ack, |a| {
            a.text(1, TABLE);
        });
        if change.reset {
            table(&mut batch, family, Kind::DelTable);
            table(&mut batch, family, Kind::NewTable);
            base(&mut batch, family);
        }
        if let Some(waiting) = &change.waiting {
            replace_wait_chain(&mut batch, family, waiting);
        }
    }
    for vip in &change.del {
        element(&mut batch, Kind::DelSetElem, *vip);
        chain(&mut batch, Kind::DelRule, *vip);
        chain(&mut batch, Kind::DelChain, *vip);
        batch.message(family(*vip).number, Kind::DelSet, 0, |a| {
            a.text(1, TABLE);
            a.text(2, &chain_name(*vip));
        });
    }
    let mut changed = Slots::new();
    for (set_id, (&vip, endpoints)) in (IPV6.vips_id + 1..).zip(&change.endpoints) {
        let mut slots = match known.get(&vip).filter(|_| !change.reset) {
            Some(slots) => {
                chain(&mut batch, Kind::DelRule, vip);
                slots.clone()
            }
            None => {
                chain(&mut batch, Kind::NewChain, vip);
                element(&mut batch, Kind::NewSetElem, vip);
                slot_map(&mut batch, set_id, vip);
                Vec::new()
            }
        };
        let before = slots.len();
        let numbers = endpoints.renumber(&mut slots);
        let old = numbers
            .iter()
            .filter(|at| **at < before)
            .map(|at| (*at, None));
        slot_elements(&mut batch, Kind::DelSetElem, vip, old.collect());
        let new = numbers
            .iter()
            .filter(|at| **at < slots.len())
            .map(|at| (*at, slots.get(*at)));
        slot_elements(&mut batch, Kind::NewSetElem, vip, new.collect());
        match slots.first() {
            Some(first) => balance(&mut batch, vip, slots.len(), first),
            None => refuse(&mut batch, vip),
        }
        changed.insert(vip, slots);
    }
    (batch.end(), changed)
}

/// Returns the requests for the rules of the base chains, which have the number of UDP flows.
pub(super) fn counter_requests(family: i32) -> [Vec<u8>; 2] {
    BASE_CHAINS.map(|(chain, _)| {
        standalone(family, GET_RULE, DUMP, |a| {
            a.text(1, TABLE);
            a.text(2, chain);
        })
    })
}

/// Returns the number of UDP flows from a rule in the reply, or `None` if it has no counter.
pub(super) fn counter_of(rule: &[u8]) -> Option<u64> {
    let find = |attrs, wanted| attributes(attrs).find_map(|(k, v)| (k == wanted).then_some(v));
    attributes(find(rule, 4)?).find_map(|(_, expression)| {
        let is_counter = find(expression, 1)? == b"counter\0";
        let packets = find(find(expression, 2)?, 2).filter(|_| is_counter)?;
        Some(u64::from_be_bytes(packets.try_into().ok()?))
    })
}

fn create(kind: Kind) -> u16 {
    match kind {
        Kind::NewTable | Kind::NewChain | Kind::NewSet | Kind::NewSetElem => CREATE,
        Kind::NewRule => CREATE | APPEND,
        _ => 0,
    }
}

fn table(batch: &mut Batch, family: Family, kind: Kind) {
    batch.message(family.number, kind, create(kind), |a| a.text(1, TABLE));
}

fn chain(batch: &mut Batch, kind: Kind, vip: IpAddr) {
    // In rule messages, attributes 1 and 2 are the table and the chain. In chain messages, 1 and 3 are the table and
    // the name.
    let name_attr = if matches!(kind, Kind::DelRule) { 2 } else { 3 };
    batch.message(family(vip).number, kind, create(kind), |a| {
        a.text(1, TABLE);
        a.text(name_attr, &chain_name(vip));
    });
}

fn base(batch: &mut Batch, family: Family) {
    batch.message(family.number, Kind::NewSet, CREATE, |a| {
        a.text(1, TABLE);
        a.text(2, VIPS);
        a.be32(3, SET_MAP);
        a.be32(4, family.addr_type);
        a.be32(5, family.addr_len);
        a.be32(6, TYPE_VERDICT);
        a.be32(7, 0);
        a.be32(10, family.vips_id);
        // Byte orders for `nft list`: keys are big-endian.
        a.bytes(13, &[0, 4, 2, 0, 0, 0, 1, 4, 0, 0, 0, 0]);
    });
    for (chain, hook) in BASE_CHAINS {
        batch.base_chain(family.table(), chain, hook, libc::NF_IP_PRI_NAT_DST);
        base_rules(batch, family, chain);
    }
}

fn base_rules(batch: &mut Batch, family: Family, chain: &str) {
    // Counts the UDP flows, so that a namespace without any is known at little cost. Those to the resolver don't count.
    rule(batch, family, chain, |a| {
        a.match_protocol(17);
        if family.number == IPV4.number {
            a.load_header(family.destination, 1);
            a.compare(libc::NFT_CMP_NEQ, &[127]);
        }
        a.expr("counter", |_| {});
    });
    rule(batch, family, chain, |a| {
        a.expr("ct", |a| {
            a.be32(1, REG);
            a.be32(2, 0); // state
        });
        a.mask(&STATE_NEW.to_ne_bytes());
        a.compare(libc::NFT_CMP_NEQ, &[0; 4]);
        a.load_header(family.destination, family.addr_len);
        a.expr("lookup", |a| {
            a.be32(2, REG);
            a.be32(3, 0);
            a.text(1, VIPS);
            a.be32(4, family.vips_id);
        });
    });
}

fn replace_wait_chain(batch: &mut Batch, table_family: Family, waiting: &BTreeSet<IpAddr>) {
    let number = table_family.number;
    // Creating an existing chain succeeds. It ensures that the next message can empty the chain.
    batch.message(number, Kind::NewChain, CREATE, |a| {
        a.text(1, TABLE);
        a.text(3, WAIT);
        a.text(7, "filter");
        // NF_INET_LOCAL_IN. At priority 100, NAT has made the VIP the source of the endpoint's reply.
        a.nest(4, |a| {
            a.be32(1, 1);
            a.be32(2, 200);
        });
    });
    batch.message(number, Kind::DelRule, 0, |a| {
        a.text(1, TABLE);
        a.text(2, WAIT);
    });
    if waiting.is_empty() {
        batch.message(number, Kind::DelChain, 0, |a| {
            a.text(1, TABLE);
            a.text(3, WAIT);
        });
    }
    for vip in waiting.iter().filter(|vip| family(**vip).number == number) {
        rule(batch, table_family, WAIT, |a| {
            a.load_header(table_family.source, table_family.addr_len);
            a.compare(libc::NFT_CMP_EQ, &octets(vip));
            a.match_protocol(6);
            // A refusal has no sequence number. The reset of an open connection has one, and must arrive.
            a.match_transport_header(TCP_FLAGS, &[RST_AND_ACK]);
            a.match_transport_header(TCP_SEQUENCE, &[0; 4]);
            a.drop_packet();
        });
    }
}

fn rule(batch: &mut Batch, family: Family, chain: &str, exprs: impl FnOnce(&mut Attrs)) {
    batch.rule(family.table(), chain, exprs);
}

fn element(batch: &mut Batch, kind: Kind, vip: IpAddr) {
    batch.message(family(vip).number, kind, create(kind), |a| {
        a.text(1, TABLE);
        a.text(2, VIPS);
        a.nest(3, |a| {
            a.nest(1, |a| {
                a.nest(1, |a| a.bytes(1, &octets(&vip)));
                if matches!(kind, Kind::NewSetElem) {
                    a.nest(2, |a| {
                        a.nest(2, |a| {
                            a.be32(1, GOTO);
                            a.text(2, &chain_name(vip));
                        });
                    });
                }
            });
        });
    });
}

fn slot_map(batch: &mut Batch, set_id: u32, vip: IpAddr) {
    let family = family(vip);
    batch.message(family.number, Kind::NewSet, CREATE, |a| {
        a.text(1, TABLE);
        a.text(2, &chain_name(vip));
        a.be32(3, SET_MAP);
        a.be32(4, TYPE_MARK);
        a.be32(5, 4);
        a.be32(6, family.addr_type);
        a.be32(7, family.addr_len);
        a.be32(10, set_id);
        // Byte orders for `nft list`: keys are in host order, data is big-endian.
        a.bytes(13, &[0, 4, 1, 0, 0, 0, 1, 4, 2, 0, 0, 0]);
    });
}

/// Adds numbers with their endpoints, or deletes numbers.
fn slot_elements(batch: &mut Batch, kind: Kind, vip: IpAddr, slots: Vec<(usize, Option<&IpAddr>)>) {
    // An attribute holds at most 64 KiB, and an element takes up to 40 bytes.
    for chunk in slots.chunks(1000) {
        batch.message(family(vip).number, kind, create(kind), |a| {
            a.text(1, TABLE);
            a.text(2, &chain_name(vip));
            a.nest(3, |a| {
                for (number, addr) in chunk {
                    let key = u32::try_from(*number).unwrap_or(u32::MAX);
                    a.nest(1, |a| {
                        a.nest(1, |a| a.bytes(1, &key.to_ne_bytes()));
                        if let Some(addr) = addr {
                            a.nest(2, |a| a.bytes(1, &octets(addr)));
                        }
                    });
                }
            });
        });
    }
}

fn balance(batch: &mut Batch, vip: IpAddr, count: usize, first: &IpAddr) {
    let (family, name) = (family(vip), chain_name(vip));
    rule(batch, family, &name, |a| {
        // With a counter, every task's first connection would go to the same endpoint.
        a.load_random(u32::try_from(count).unwrap_or(u32::MAX));
        a.expr("lookup", |a| {
            a.be32(2, REG);
            a.be32(3, REG);
            a.text(1, &name);
        });
        a.translate_address(family.number);
    });
    rule(batch, family, &name, |a| {
        a.load_bytes(REG, &octets(first));
        a.translate_address(family.number);
    });
}

fn refuse(batch: &mut Batch, vip: IpAddr) {
    let family = family(vip);
    rule(batch, family, &chain_name(vip), |a| {
        a.match_protocol(6);
        a.expr("reject", |a| {
            a.be32(1, 1); // TCP reset
            a.bytes(2, &[0]);
        });
    });
    rule(batch, family, &chain_name(vip), |a| {
        a.expr("reject", |a| {
            a.be32(1, 0); // ICMP unreachable
            a.bytes(2, &[family.port_unreachable]);
        });
    });
}
