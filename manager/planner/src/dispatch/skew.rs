//! Detection of wrong clocks on nodes. Pure.
//!
//! No decision depends on the wall clock, but the validity of certificates does, and the times shown to users.

use api::model::Timestamp;
use std::time::{Duration, Instant};

/// Difference from which a clock is reported as wrong, milliseconds.
pub const APART_MS: i64 = 10_000;
/// Difference below which it counts as right again, milliseconds. The gap prevents repeated reports of a clock that
/// drifts slowly.
const CLOSE_MS: i64 = 8_000;
/// Time for which a clock has to be wrong. Heartbeats that were held up by a stalled manager or network can be late by
/// any time, but they arrive all at once.
const LASTS: Duration = Duration::from_secs(5);

/// Clock difference of one session's heartbeats.
#[derive(Debug, Default)]
pub struct Skew {
    /// Start of the series of heartbeats that are all too far off.
    since: Option<Instant>,
    /// The wrong clock was reported.
    is_told: bool,
}

impl Skew {
    /// Records a heartbeat that was sent at `theirs` and received at `ours`, which is `at` by the monotonic clock.
    /// Returns how far the node's clock is ahead, milliseconds, or 0 while it isn't known to be wrong.
    pub fn heard(&mut self, theirs: Timestamp, ours: Timestamp, at: Instant) -> i64 {
        let ahead = theirs.0.saturating_sub(ours.0);
        let apart = if self.is_told { CLOSE_MS } else { APART_MS };
        if theirs.0 == 0 || ahead.saturating_abs() <= apart {
            *self = Self::default();
            return 0;
        }
        let since = *self.since.get_or_insert(at);
        self.is_told |= at.saturating_duration_since(since) >= LASTS;
        if self.is_told { ahead } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000_000);

    #[test]
    fn a_clock_is_reported_only_if_it_stays_wrong() {
        let start = crate::testing::any_instant();
        let second = Duration::from_secs(1);
        for off in [-3_600_000, 3_600_000, i64::MAX, i64::MIN] {
            let mut skew = Skew::default();
            let theirs = Timestamp(NOW.0.saturating_add(off));
            for n in 0..5 {
                assert_eq!(skew.heard(theirs, NOW, start + second * n), 0, "{n}");
            }
            let ahead = skew.heard(theirs, NOW, start + second * 5);
            assert_eq!(ahead, theirs.0.saturating_sub(NOW.0));
            // A corrected clock counts as right at once.
            assert_eq!(skew.heard(NOW, NOW, start + second * 6), 0);
            assert_eq!(skew.heard(theirs, NOW, start + second * 7), 0);
        }
    }

    #[test]
    fn a_clock_near_the_limit_is_reported_once() {
        let start = crate::testing::any_instant();
        let mut skew = Skew::default();
        let told: Vec<bool> = (0..60)
            .map(|n| {
                // A slow drift with network jitter.
                let off =
                    9_000 + i64::try_from(n).unwrap() * 50 - 400 * (i64::try_from(n).unwrap() % 2);
                let at = start + Duration::from_secs(n);
                skew.heard(Timestamp(NOW.0 + off), NOW, at) != 0
            })
            .collect();
        let changes = told.windows(2).filter(|pair| pair[0] != pair[1]).count();
        assert_eq!((changes, told.last()), (1, Some(&true)), "{told:?}");
        let at = start + Duration::from_secs(60);
        assert_eq!(skew.heard(Timestamp(NOW.0 + 7_999), NOW, at), 0);
    }

    #[test]
    fn a_single_late_heartbeat_reports_no_clock() {
        let start = crate::testing::any_instant();
        let mut skew = Skew::default();
        // The manager was stalled for 20 seconds and then reads the queued heartbeats.
        for late in (0..20_000).rev().step_by(1_000) {
            assert_eq!(skew.heard(Timestamp(NOW.0 - late), NOW, start), 0);
        }
        assert_eq!(
            skew.heard(NOW, NOW, start + Duration::from_secs(10)),
            0,
            "and goes on"
        );
        // An agent that sends no time.
        for n in 0..20 {
            let at = start + Duration::from_secs(n);
            assert_eq!(skew.heard(Timestamp(0), NOW, at), 0);
        }
    }
}
