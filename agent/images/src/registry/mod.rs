//! Client for registries, by the OCI distribution specification.

mod account;
mod client;
mod diagnosis;
mod options;
mod redirect;
mod retry;
mod token;
mod transport;

pub use account::{login, search};
pub(crate) use client::{READ_TIMEOUT, Registry};
pub use options::{Auth, Mirror, PullOptions};
pub(crate) use retry::{Attempt, Failure, Retry, backoff, retrying};
