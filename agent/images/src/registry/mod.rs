//! Client for registries, by the OCI distribution specification.

mod account;
mod client;
mod options;
mod retry;
mod token;
mod transport;

pub use account::{login, search};
pub(crate) use client::{READ_TIMEOUT, Registry};
pub use options::{Auth, Mirror, PullOptions};
pub(crate) use retry::backoff;
