//! Connects to a task's port from inside its namespace.

use super::{Ns, RESOLVER};
use crate::Result;
use std::{
    collections::BTreeSet,
    fs, io,
    net::{IpAddr, SocketAddr, TcpStream},
    path::Path,
    time::Duration,
};

/// A connection inside one namespace takes longer only if the listener's queue is full.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

/// Result of a connection to a task.
#[derive(Debug)]
pub enum PortTrial {
    /// The task listens. The connection may have failed all the same, if its queue is full.
    Open(io::Result<TcpStream>),
    /// The task refuses the connection, and listens on these addresses.
    Refused(BTreeSet<SocketAddr>),
}

/// Blocks.
pub(crate) fn try_port(netns: &Path, addr: SocketAddr, lists: bool) -> Result<PortTrial> {
    Ns::open(netns)?.run(|| {
        Ok(match TcpStream::connect_timeout(&addr, CONNECT_TIMEOUT) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                PortTrial::Refused(lists.then(listeners).unwrap_or_default())
            }
            connected => PortTrial::Open(connected),
        })
    })
}

/// Returns the addresses at which programs in this thread's network namespace accept TCP connections.
#[must_use]
pub fn listeners() -> BTreeSet<SocketAddr> {
    // A kernel without IPv6 lacks the second table.
    let tables =
        ["tcp", "tcp6"].map(|table| fs::read_to_string(format!("/proc/thread-self/net/{table}")));
    let lines = tables.iter().flatten().flat_map(|table| table.lines());
    lines
        .filter_map(listener)
        .filter(|addr| *addr != RESOLVER.into())
        .collect()
}

/// Returns the local address in a line of the socket table, if the state is LISTEN.
fn listener(line: &str) -> Option<SocketAddr> {
    let mut fields = line.split_whitespace();
    let (address, port) = fields.nth(1)?.split_once(':')?;
    fields.nth(1).filter(|state| *state == "0A")?;
    // The kernel prints each four bytes as a number in the machine's byte order.
    let mut bytes = Vec::new();
    for at in (0..address.len()).step_by(8) {
        bytes.extend(
            u32::from_str_radix(address.get(at..at + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        );
    }
    let address = match <[u8; 4]>::try_from(&*bytes) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some((address, u16::from_str_radix(port, 16).ok()?).into())
}
