//! Zones of DNS whose records the cluster may change.

use super::{Confidential, Message, Node, Timestamp};
use crate::wire::Proto;
use serde::Serialize;
use std::net::IpAddr;

/// Label of a node whose addresses stay out of DNS. Its value is the reason.
pub const OUT_OF_DNS_LABEL: &str = "clusterd.dns.out";

/// Access to a zone. Its record has the name of the zone. Needs [`LEVEL_0_3`](super::LEVEL_0_3).
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct DnsZone {
    pub provider: DnsProvider,
    /// `host:port` of a name server, or the URL of an API; empty for the provider's own.
    pub server: String,
    /// A TSIG key, a token, or `USER:PASSWORD`.
    pub credentials: Confidential,
    /// Names whose addresses follow the nodes.
    pub names: Vec<String>,
    /// Addresses that the names shall have, sorted.
    pub wanted: Vec<String>,
    /// The latest addresses that nodes have had. The cluster removes no others.
    pub owned: Vec<String>,
    /// Records as the leader has last read them; absent since a change of `names`.
    pub published: Option<DnsPublication>,
    /// TXT records that may exist. One is listed before it is written, and until it is removed.
    pub challenges: Vec<DnsChallenge>,
    /// Reason why the last change of records has failed; empty if it hasn't.
    #[proto(marked)]
    pub failure: Message,
}

/// Protocol by which records are changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum DnsProvider {
    /// Dynamic updates with TSIG.
    #[default]
    Rfc2136,
    Cloudflare,
    Hetzner,
    /// `POST /present` and `POST /cleanup`, for challenges only.
    Http,
}

impl DnsProvider {
    /// Returns the name, as in `--provider`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rfc2136 => "rfc2136",
            Self::Cloudflare => "cloudflare",
            Self::Hetzner => "hetzner",
            Self::Http => "http",
        }
    }
}

/// The records of a zone's names.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct DnsPublication {
    /// Value of [`DnsZone::wanted`] that the records have.
    pub addresses: Vec<String>,
    /// Records that lead to no node, each as `NAME ADDRESS`.
    pub foreign: Vec<String>,
    /// Longest TTL.
    pub ttl_s: u32,
    /// Time until which resolvers may return an address that has left.
    pub cached_until: Timestamp,
}

/// A TXT record for DNS-01.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Proto)]
pub struct DnsChallenge {
    /// Full name, without a trailing dot.
    pub name: String,
    pub value: String,
}

/// Returns true if a name is a zone's own, or lies below it.
#[must_use]
pub fn is_in_zone(name: &str, zone: &str) -> bool {
    let rest = name.strip_suffix(zone);
    rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// Returns true for an address that the internet routes.
#[must_use]
pub fn is_public_address(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            let is_shared = matches!(v4.octets(), [100, 64..128, ..]);
            matches!(v4.octets()[0], 1..224)
                && !(v4.is_private() || v4.is_loopback() || v4.is_link_local() || is_shared)
        }
        IpAddr::V6(v6) => v6.segments()[0] >> 13 == 1,
    }
}

impl Node {
    /// Returns the addresses at which clients reach the node: those that the user gave, or else its public ones.
    #[must_use]
    pub fn public_addresses(&self) -> Vec<String> {
        if !self.spec.public_addresses.is_empty() {
            return self.spec.public_addresses.clone();
        }
        let mut found = self.description.public_addresses.clone();
        found.retain(|text| text.parse().is_ok_and(is_public_address));
        found.truncate(2);
        // Behind 1:1 NAT, no interface has the address that the node advertises.
        if is_public_address(self.addr.into()) && found.iter().all(|text| text.contains(':')) {
            found.insert(0, self.addr.to_string());
        }
        found
    }
}
