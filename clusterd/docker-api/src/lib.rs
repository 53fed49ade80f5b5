//! Server of the Docker Engine API, versions 1.24 to 1.44.
//!
//! Each section of Docker's reference has a module with a function `route`. Its endpoints convert the request, call the
//! engine, the image store or the cluster, and convert the result. `protocol` has the parts of HTTP that they share.
//!
//! A field or filter that has no effect here is refused by name, never ignored.

// For `json!` with the large objects of the API.
#![recursion_limit = "512"]

mod build;
mod containers;
mod context;
mod image;
mod machine;
mod networks;
mod protocol;
mod server;
mod swarm;
mod system;
mod volumes;

pub use build::BuildKit;
pub use context::Api;
pub use protocol::Connection;
pub use server::serve;
