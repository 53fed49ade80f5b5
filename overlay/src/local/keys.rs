//! Keys of a container's entries in the companion.

use crate::{PortBinding, TaskId};

pub(super) fn resolver(id: &TaskId) -> String {
    format!("local/{id}/resolver")
}

pub(super) fn port(id: &TaskId, port: &PortBinding) -> String {
    format!("local/{id}/{}/{}", port.protocol, port.host_port)
}

/// Returns the id of the container that a key belongs to, or `None` for the key of a task or service.
pub(super) fn container(key: &str) -> Option<&str> {
    Some(key.strip_prefix("local/")?.split_once('/')?.0)
}
