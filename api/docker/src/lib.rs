//! Operations and bodies of the Docker Engine API, for its server and for `clusterctl`.
//!
//! [`models`] has the bodies of Docker's reference. The other modules add what the reference lacks or gets wrong.

pub mod container;
pub mod endpoint;
pub mod exec;
pub mod host_config;
pub mod image;
pub mod lenient;
mod operation;
pub mod progress;
pub mod swarm;
pub mod system;

pub use bollard_stubs::models;
pub use operation::*;

/// Returns true for a value that dockerd leaves out of a body.
fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
