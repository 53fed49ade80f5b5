//! Conversions between Docker's `ServiceSpec` and the cluster's. Pure.
//!
//! `service`, `template`, `container`, `security` and `mounts` have both directions for one part of the spec: `show`
//! returns its normal form, and `read` accepts that. `written` turns the normal form into the spec as its client wrote it.

mod container;
mod merge;
mod mounts;
mod security;
mod service;
mod spelling;
mod template;
#[cfg(test)]
mod tests;
mod written;

pub(super) use service::{by_name, show_host_port, show_ports};
pub(super) use template::show_generic;
pub(super) use written::{created, show, updated, warnings};

/// Networks of the cluster.
pub(super) type Networks = std::collections::BTreeMap<api::model::NetworkId, api::model::Network>;
