//! The wait of a healthy task until it serves its routes.

use super::obstacles::SILENT_MS;
use api::model::Timestamp;
use api::proto::ClosedPort;

/// Shortest and longest pause between two trials. In between it is a twentieth of the wait.
const PAUSE_MS: (u64, u64) = (10, 1_000);
/// Time for which a task may listen only at another address. It is also the shortest wait after a late health check.
const GRACE_MS: u64 = 10_000;

/// Trials that have failed so far.
#[derive(Debug)]
pub(super) struct RouteWait {
    began: Timestamp,
    deadline: Timestamp,
    other_address_since: Option<Timestamp>,
}

impl RouteWait {
    pub fn new(deadline: Timestamp, now: Timestamp) -> Self {
        Self {
            began: now,
            deadline: deadline.max(now.plus_ms(GRACE_MS)),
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
        if is_over || (closed.has_other_address && now.since_ms(since) >= GRACE_MS) {
            return None;
        }
        Some((now.since_ms(self.began) / 20).clamp(PAUSE_MS.0, PAUSE_MS.1))
    }
}
