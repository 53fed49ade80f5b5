//! Server of the Docker Engine API, versions 1.24 to 1.51.
//!
//! Each section of Docker's reference has a module with a function `route`. Its endpoints convert the request, call the
//! engine, the image store or the cluster, and convert the result. `protocol` has the parts of HTTP that they share.
//!
//! A key that Docker's API doesn't have is skipped. A setting that only tunes Docker's internals is stored and read back,
//! with a warning. A setting whose absence would change isolation, data or reachability is implemented or refused by name,
//! and so is a filter.

mod build;
mod containers;
mod context;
#[doc(hidden)]
pub mod fuzzing;
mod image;
mod machine;
mod networks;
mod protocol;
mod server;
mod swarm;
mod system;
mod volumes;

pub use build::BuildKit;
use context::Api;
pub use context::Parts;
pub use protocol::Connection;
pub use server::serve;
