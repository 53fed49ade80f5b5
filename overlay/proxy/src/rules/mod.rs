//! Decisions, without I/O or a clock.

pub mod balance;
pub mod compression;
mod crypt;
pub mod escape;
pub mod framing;
pub mod headers;
pub mod host;
pub mod htpasswd;
pub mod origin;
pub mod path;
pub mod proxy_protocol;
pub mod rate;
pub mod redirect;
pub mod redirect_chain;
pub mod retry;
pub mod router;
pub mod sticky;
pub mod streak;
pub mod target;
