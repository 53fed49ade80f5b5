//! Sockets of the test's own process on a lab's nodes.

use crate::Node;
use anyhow::Result;
use overlay::linux::Ns;

/// Opens a socket in a node's network namespace.
pub fn open_on<T: Send>(
    node: Node<'_>,
    open: impl FnOnce() -> std::io::Result<T> + Send,
) -> Result<T> {
    let namespace = Ns::open(format!("/proc/{}/ns/net", node.holder_pid()?).as_ref())?;
    Ok(namespace.run(|| Ok(open()))??)
}
