//! Decisions, without I/O or a clock.

pub mod balance;
mod crypt;
pub mod framing;
pub mod headers;
pub mod host;
pub mod htpasswd;
pub mod origin;
pub mod path;
pub mod redirect;
pub mod retry;
pub mod router;
pub mod sticky;
pub mod streak;
pub mod target;
