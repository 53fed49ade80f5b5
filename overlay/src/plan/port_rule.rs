//! Rules that spread the connections to a published port over its destinations.

use crate::Protocol;
use std::{
    fmt,
    net::{Ipv4Addr, SocketAddrV4},
};

/// Sends a share of the connections that earlier rules have left to one destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRule {
    /// The only address of this node that accepts the port.
    pub addr: Option<Ipv4Addr>,
    pub protocol: Protocol,
    pub to: SocketAddrV4,
    /// Number of tasks at the destination.
    pub weight: u32,
    /// Number of tasks of this rule and all later ones.
    pub total: u32,
}

/// Prints the rule for the `nft` program.
impl fmt::Display for PortRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(addr) = self.addr {
            write!(f, "ip daddr {addr} ")?;
        }
        if self.weight < self.total {
            write!(f, "numgen random mod {} < {} ", self.total, self.weight)?;
        }
        write!(f, "meta l4proto {} dnat ip to {}", self.protocol, self.to)
    }
}
