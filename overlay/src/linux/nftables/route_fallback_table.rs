//! Table in a task's namespace for its [`RouteFallback`].
//!
//! ```text
//! table ip clusterd_routes {
//!   chain prerouting { type nat hook prerouting priority -99
//!     SOCKET EXISTS accept
//!     ip saddr PROXY meta l4proto tcp dnat to FIRST_ADDRESS }
//! }
//! ```

use super::{
    batch::{Batch, Hook, REG, Table},
    socket::NftSocket,
};
use crate::plan::RouteFallback;
use std::io;

const TABLE: Table = Table {
    family: libc::AF_INET,
    name: "clusterd_routes",
};
const CHAIN: &str = "prerouting";
/// Follows the container's own NAT rules.
const PRIORITY: i32 = -99;

impl NftSocket {
    /// Replaces the table, or removes it if there are no proxies.
    ///
    /// # Errors
    /// The kernel's refusal. Nothing is changed then.
    pub fn set_route_fallback(&self, fallback: &RouteFallback) -> io::Result<()> {
        let mut batch = Batch::begin();
        if fallback.proxies.is_empty() {
            batch.delete_table(TABLE);
            return self.commit(&batch.end());
        }
        batch.reset_table(TABLE);
        batch.base_chain(TABLE, CHAIN, Hook::NatPrerouting, PRIORITY);
        batch.rule(TABLE, CHAIN, |a| {
            // Loading any property of the packet's socket ends the rule if there is none.
            a.expr("socket", |a| {
                a.be32(1, 0); // transparent
                a.be32(2, REG);
            });
            a.accept_packet();
        });
        for proxy in &fallback.proxies {
            batch.rule(TABLE, CHAIN, |a| {
                // The source address.
                a.match_header(12, &proxy.octets());
                a.match_protocol(6);
                a.load_bytes(REG, &fallback.to.octets());
                a.translate_address(TABLE.family);
            });
        }
        self.commit(&batch.end())
    }
}
