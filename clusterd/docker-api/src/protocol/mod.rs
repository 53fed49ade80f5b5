//! Conventions of the Docker Engine API that all sections share.

pub(crate) mod credentials;
mod error;
mod escape;
mod filters;
mod request;
pub(crate) mod response;
pub(crate) mod time;
pub(crate) mod upgrade;

pub(crate) use error::{ApiError, Result};
pub(crate) use escape::escape_targets;
pub(crate) use filters::Filters;
pub(crate) use request::{API_VERSION, API_VERSION_MIN, Request, typed};
pub(crate) use response::Response;
pub use upgrade::Connection;

/// Release of Docker that has the API's newest version. Clients choose features by it.
pub(crate) const DOCKER_VERSION: &str = "28.3.0";
