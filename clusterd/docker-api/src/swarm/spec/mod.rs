//! Conversions between Docker's `ServiceSpec` and the cluster's. Pure.
//!
//! Each module has both directions for one part of the spec. `read` accepts everything that `show` returns.

mod container;
mod merge;
mod mounts;
mod service;
mod template;
#[cfg(test)]
mod tests;

pub(super) use merge::updated;
pub(super) use service::{by_name, read, show, show_host_port};
pub(super) use template::{Networks, show as show_template};
