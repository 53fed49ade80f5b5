//! Changes that a node makes at a user's request, outside the replicated state.

use crate::wire::Proto;

/// Such a change, for the cluster's events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct NodeWork {
    /// Type of the object, such as "volume".
    pub kind: String,
    /// Such as "removed".
    pub action: String,
    /// Name of the object.
    pub name: String,
    /// Host name of the node.
    pub node: String,
}
