//! Client of a node's Docker API. Each request has a tunnel of its own through clusterd's socket.
//!
//! ```text
//! let engine = client.engine(node);
//! let images: Vec<Summary> = engine.request(ImageOp::List).query("all", true).send().await?.json().await?;
//! engine.request_for(ImageOp::Push, "app:1").send().await?.print_progress(false).await?;
//! ```

mod progress;
mod request;
mod response;
mod tunnel;

pub use request::Request;
pub use response::{Lost, Refusal, has_status, typed};

use docker_types::Operation;
use tonic::transport::Channel;
use tunnel::Route;

/// Docker API of one node.
#[derive(Clone)]
pub struct Engine(Route);

impl Engine {
    /// Returns a client for a node, or for the node at the other end of the channel.
    pub fn new(channel: Channel, node: Option<&str>) -> Self {
        let node = node.map(str::to_owned);
        Self(Route { channel, node })
    }

    /// Opens a connection for another HTTP client.
    pub async fn connect(&self) -> anyhow::Result<tunnel::Tunnel> {
        self.0.connect().await
    }

    /// Starts a request whose path names no object.
    pub fn request(&self, operation: impl Into<Operation>) -> Request {
        self.request_for(operation, "")
    }

    /// Starts a request about the object with this name or id.
    pub fn request_for(&self, operation: impl Into<Operation>, name: &str) -> Request {
        Request::new(self.0.clone(), operation.into(), name)
    }
}
