//! Gets images from other nodes and from registries, and serves them to other nodes.
//!
//! ```text
//! fetcher ──► cluster ──► the leader: which nodes have the image?
//!    ├──────► peer ─────► `service` on those nodes
//!    └──────► the registry, on one node at a time
//! ```
//!
//! The leader turns a name into an id. All bytes from other nodes are verified against that id.

mod backoff;
mod cluster;
mod error;
mod fetcher;
mod peer;
mod service;
#[cfg(test)]
mod tests;
mod wire;

pub use cluster::Cluster;
pub use error::{Error, Result};
pub use fetcher::{Fetcher, Pulled};
pub use service::ImageService;
pub use wire::auth_of;
