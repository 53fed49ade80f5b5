//! Decides which certificates of routes are due, and reports their state. `manager::certificates` orders them.

pub mod backoff;
pub mod limits;
pub mod own;
pub mod pem;
pub mod plan;
pub mod renewal;
pub mod report;
pub mod retry;
pub mod source;

use api::model::{Message, Timestamp};

pub const MINUTE_MS: u64 = 60_000;
pub const HOUR_MS: u64 = 60 * MINUTE_MS;
pub const DAY_MS: u64 = 24 * HOUR_MS;

/// A problem in words for users.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub cause: String,
    pub cure: Message,
}

impl Problem {
    /// Keeps each text to one short line: parts of them come from other servers.
    pub fn new(cause: impl AsRef<str>, cure: impl Into<Message>) -> Self {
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
pub fn time_text(at: Timestamp) -> String {
    let time = jiff::Timestamp::from_millisecond(at.0).unwrap_or_default();
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}
