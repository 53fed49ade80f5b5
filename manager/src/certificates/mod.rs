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
mod backoff;
mod client;
mod job;
mod limits;
mod order;
mod own;
mod pem;
mod plan;
mod private_ca;
mod probe;
mod reachability;
mod renewal;
mod report;
mod retry;
mod source;
mod store;
#[cfg(test)]
mod tests;

pub(crate) use account::external_key;
pub(crate) use client::terms;
pub(crate) use job::Slot;
pub(crate) use own::check_own;
pub(crate) use private_ca::root;
pub(crate) use report::{findings, row};
pub(crate) use retry::retry;

use api::model::{Message, Timestamp};

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;

/// A problem in words for users.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Problem {
    cause: String,
    cure: Message,
}

impl Problem {
    /// Keeps each text to one short line: parts of them come from other servers.
    fn new(cause: impl AsRef<str>, cure: impl Into<Message>) -> Self {
        Self {
            cause: api::text::printable_within(cause.as_ref(), 900),
            cure: cure.into().into_advice().printable(900),
        }
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}; {}", self.cause, self.cure)
    }
}

/// Returns a time such as `2026-03-01 14:05 UTC`.
fn time_text(at: Timestamp) -> String {
    let time = jiff::Timestamp::from_millisecond(at.0).unwrap_or_default();
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}
