//! Operations and bodies of the Docker Engine API, for its server and for `clusterctl`.
//!
//! [`models`] has the bodies of Docker's reference. The other modules add what the reference lacks or gets wrong.

pub mod lenient;
mod operation;
pub mod swarm;

pub use bollard_stubs::models;
pub use operation::*;
