//! Refusal that a node removed from the cluster receives.

use api::message;
use api::model::{Message, NodeId};
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// Metadata key of the refusal. A node that receives it doesn't reconnect.
pub const GONE_KEY: &str = "gone";
/// Value of [`GONE_KEY`] when the removal is in the sender's replicated state. With any other value the sender only
/// doesn't know the node, which may be because its state is stale.
pub const GONE_FOR_GOOD: &str = "for-good";

/// Returns the refusal with this text. `for_good`: the removal is in the sender's replicated state.
#[must_use]
pub fn refusal(text: impl Into<Message>, for_good: bool) -> Status {
    let mut status = crate::messages::refusal(Code::PermissionDenied, text);
    let value = if for_good { GONE_FOR_GOOD } else { "1" };
    status
        .metadata_mut()
        .insert(GONE_KEY, MetadataValue::from_static(value));
    status
}

/// Returns the message that names the node and what to do on it.
#[must_use]
pub fn message(node: NodeId) -> Message {
    message!("node {node} was removed from the cluster"; "run {command} on it, then join again" => leave_force())
}
