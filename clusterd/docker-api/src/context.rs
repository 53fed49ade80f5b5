//! Parts of the node that the endpoints use.

use api::proto::{control_client::ControlClient, daemon_client::DaemonClient};
use std::path::PathBuf;
use tonic::transport::Channel;

/// Largest accepted reply of a manager, in bytes.
const MESSAGE_LIMIT: usize = 64 << 20;

/// Parts of the node that the endpoints use.
pub struct Api {
    pub engine: engine::Engine,
    pub images: images::Store,
    /// Channel to clusterd's own socket.
    pub daemon: Channel,
    pub hostname: String,
    pub state_dir: PathBuf,
}

impl Api {
    /// Returns a client for the cluster, with the rights of this node.
    pub(crate) fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(self.daemon.clone()).max_decoding_message_size(MESSAGE_LIMIT)
    }

    /// Returns a client for this node's membership.
    pub(crate) fn daemon(&self) -> DaemonClient<Channel> {
        DaemonClient::new(self.daemon.clone())
    }
}
