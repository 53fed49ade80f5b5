//! Certificates of routes: from an ACME server, from the cluster's CA for private names, or from a user's secret.
//!
//! The records hold all progress, so that each leader continues the work of the last. [`plan`] derives the due jobs from
//! the state and the time, and [`job`] performs them. Only [`account`], [`order`], [`probe`] and [`client`] use the network.
//!
//! ```text
//! due ─> probe ─> order ─> challenge on all nodes ─> validation ─> certificate ─> renewal information ─> due
//!          └───────┴──────────────┴──────────────────────┴─> failure ─> backoff ─> due
//! ```
//!
//! For a name in one of the cluster's zones, a TXT record takes the place of the probe and of the nodes' challenge.

mod account;
mod client;
mod job;
mod order;
mod private_ca;
mod probe;
mod reachability;
mod store;
#[cfg(test)]
mod tests;

pub(crate) use account::external_key;
pub(crate) use client::terms;
pub(crate) use job::Slot;
pub(crate) use private_ca::root;
