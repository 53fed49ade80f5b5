//! MAC address of a container's interface.

use crate::plan::mac_of;
use serde::{Deserialize, Serialize};
use std::{fmt, net::Ipv4Addr, str::FromStr};

/// A unicast MAC address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MacAddr(pub [u8; 6]);

impl MacAddr {
    /// Returns the address that an interface gets unless the user chooses one.
    #[must_use]
    pub fn of(addr: Ipv4Addr) -> Self {
        Self(mac_of(addr))
    }

    /// Returns the IP address for which [`Self::of`] returns this one.
    #[must_use]
    pub fn origin(self) -> Option<Ipv4Addr> {
        let [_, _, a, b, c, d] = self.0;
        Some(Ipv4Addr::new(a, b, c, d)).filter(|addr| Self::of(*addr) == self)
    }
}

impl FromStr for MacAddr {
    type Err = &'static str;

    /// Parses six pairs of hex digits between colons or hyphens.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let byte = |pair: &str| {
            let is_pair = pair.len() == 2 && !pair.starts_with('+');
            u8::from_str_radix(pair, 16).ok().filter(|_| is_pair)
        };
        let bytes: Option<Vec<u8>> = text.split([':', '-']).map(byte).collect();
        let bytes = bytes.and_then(|bytes| <[u8; 6]>::try_from(bytes).ok());
        let unicast = bytes.filter(|bytes| bytes[0] & 1 == 0 && *bytes != [0; 6]);
        unicast.map(Self).ok_or("not a unicast MAC address")
    }
}

impl fmt::Display for MacAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|byte| format!("{byte:02x}")).join(":"))
    }
}
