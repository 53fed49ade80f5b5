//! Client of a node's Docker API. Each request has a tunnel of its own through clusterd's socket.
//!
//! ```text
//! let engine = client.engine(node);
//! let images: Value = engine.get("/images/json").query("all", true).send().await?.json().await?;
//! engine.post("/images/load").tar(file).send().await?.print_progress(false).await?;
//! ```

mod progress;
mod request;
mod response;
mod tunnel;

pub use request::Request;
pub use response::has_status;

use http::Method;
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

    /// Starts a request. The path has neither version nor query, and is not yet percent-encoded.
    pub fn request(&self, method: Method, path: &str) -> Request {
        Request::new(self.0.clone(), method, path)
    }

    pub fn get(&self, path: &str) -> Request {
        self.request(Method::GET, path)
    }

    pub fn post(&self, path: &str) -> Request {
        self.request(Method::POST, path)
    }

    pub fn delete(&self, path: &str) -> Request {
        self.request(Method::DELETE, path)
    }
}
