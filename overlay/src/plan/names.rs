//! Names of links, and MAC addresses derived from IP addresses.

use super::state::Mac;
use crate::TaskId;
use std::net::Ipv4Addr;

/// Bridge in the host's namespace that holds the gateway address. It has no ports: each task's link is routed on its
/// own, so tasks can't reach each other through it, and a host that filters bridged packets (`br_netfilter`) doesn't
/// affect them.
pub const GATEWAY_BRIDGE: &str = "clgw0";
/// Link of a task to its first network. Without a network, it leads to the host.
pub const FIRST_IF: &str = "eth0";
/// Link to the host of a task whose [`FIRST_IF`] doesn't lead there: an earlier release has started the task, or the kernel
/// lacks a feature.
pub const GATEWAY_IF: &str = "gw0";
/// Name prefix of the tasks' links to the host, in the namespace of their first network.
pub const GATEWAY_PORT_PREFIX: &str = "g-";
/// Name prefix of the host's ends of gateway links; 12 characters follow. The gateway bridge's name also starts with
/// it.
pub const HOST_VETH_PREFIX: &str = "clg";
/// Bridge in a network's namespace.
pub const BRIDGE: &str = "br0";
/// VXLAN port in a network's namespace.
pub const VXLAN: &str = "vx0";

/// Returns the MAC address for an IP address. Deriving it needs no table, and a reused IP address keeps its MAC, so
/// no neighbour cache becomes stale.
#[must_use]
pub fn mac_of(addr: Ipv4Addr) -> Mac {
    let [a, b, c, d] = addr.octets();
    [0x02, 0x42, a, b, c, d]
}

/// Returns the MAC address of a link's other end.
#[must_use]
pub fn peer_mac(mut mac: Mac) -> Mac {
    mac[0] ^= 0xfc;
    mac
}

/// Returns the name of a task's link to the host, in the namespace of its first network.
pub(super) fn gateway_port(task: &TaskId) -> String {
    format!("{GATEWAY_PORT_PREFIX}{}", digest(task.as_str(), 13))
}

/// Returns the name of the host's end of a task's gateway link. It has 15 characters, the kernel's limit.
#[must_use]
pub fn host_veth(task: &TaskId) -> String {
    format!("{HOST_VETH_PREFIX}{}", digest(task.as_str(), 12))
}

/// Returns the name of a task's port on the bridge in a network's namespace.
#[must_use]
pub fn network_port(task: &TaskId) -> String {
    format!("p-{}", digest(task.as_str(), 13))
}

/// Returns the FNV-1a hash of `text` in base 36. Cutting the ids instead could give two tasks the same name, because
/// ids may have a common prefix.
fn digest(text: &str, len: usize) -> String {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    for byte in text.bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    let mut out = String::with_capacity(len);
    for _ in 0..len {
        let digit = u32::try_from(hash % 36).unwrap_or_default();
        out.push(char::from_digit(digit, 36).unwrap_or('0'));
        hash /= 36;
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_names_are_short_enough_and_distinct() {
        let a = TaskId::new("0123456789abcdefghijklmna").unwrap();
        let b = TaskId::new("0123456789abcdefghijklmnb").unwrap();
        assert_eq!(host_veth(&a).len(), 15);
        assert_eq!(network_port(&a).len(), 15);
        assert_ne!(host_veth(&a), host_veth(&b));
        assert_ne!(network_port(&a), network_port(&b));
    }
}
