//! The wait of a healthy task until it serves its routes.

use super::obstacles::SILENT_MS;
use api::model::{START_TIME_MS, Timestamp, WARM_UP_MS};
use api::proto::ClosedPort;

/// Shortest and longest pause between two trials. In between it is a twentieth of the wait.
const PAUSE_MS: (u64, u64) = (10, 1_000);
/// Shortest wait after a late health check.
const GRACE_MS: u64 = 10_000;

/// Trials that have failed so far.
#[derive(Debug)]
pub(super) struct RouteWait {
    began: Timestamp,
    deadline: Timestamp,
    /// Time for which the task may listen only at another address, such as 127.0.0.1.
    warm_up_ms: u64,
    other_address_since: Option<Timestamp>,
}

impl RouteWait {
    /// Begins the wait of a task that has `start_time_ms` from `started_at`. That time includes its `start_period`.
    pub fn new(started_at: Timestamp, start_time_ms: u64, now: Timestamp) -> Self {
        let deadline = started_at.plus_ms(start_time_ms);
        Self {
            began: now,
            deadline: deadline.max(now.plus_ms(GRACE_MS)),
            warm_up_ms: start_time_ms.saturating_sub(START_TIME_MS) + WARM_UP_MS,
            other_address_since: None,
        }
    }

    /// Returns true while a failure is a normal part of a start.
    pub fn is_young(&self, now: Timestamp) -> bool {
        now.since_ms(self.began) < SILENT_MS
    }

    /// Returns the pause before the next trial, or `None` if the task has failed.
    pub fn on_failure(&mut self, closed: &ClosedPort, now: Timestamp) -> Option<u64> {
        let since = self.other_address_since.unwrap_or(now);
        self.other_address_since = closed.has_other_address.then_some(since);
        let is_over = now >= self.deadline || self.began.is_far_after(now);
        if is_over || (closed.has_other_address && now.since_ms(since) >= self.warm_up_ms) {
            return None;
        }
        Some((now.since_ms(self.began) / 20).clamp(PAUSE_MS.0, PAUSE_MS.1))
    }
}
