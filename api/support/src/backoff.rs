//! Pauses that double after each failure, up to a limit.

use std::time::Duration;

/// The next pause of a series. Declare a constant, and assign it again to start over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    next_ms: u64,
    longest_ms: u64,
}

impl Backoff {
    /// Creates a series from its first and its longest pause.
    #[must_use]
    pub const fn ms(next_ms: u64, longest_ms: u64) -> Self {
        Self {
            next_ms,
            longest_ms,
        }
    }

    /// Returns the pause that follows this many others.
    #[must_use]
    pub fn ms_after(self, pauses: u32) -> u64 {
        (self.next_ms.saturating_mul(2_u64.saturating_pow(pauses))).min(self.longest_ms)
    }

    /// Returns the next pause, and doubles the one after it.
    pub fn advance(&mut self) -> Duration {
        let pause = Duration::from_millis(self.ms_after(0));
        self.next_ms = self.ms_after(1);
        pause
    }

    /// Returns the limit of the pauses.
    #[must_use]
    pub const fn longest(self) -> Duration {
        Duration::from_millis(self.longest_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let (first, expected) = (Backoff::ms(100, 500), [100, 200, 400, 500]);
        assert_eq!([0, 1, 2, u32::MAX].map(|n| first.ms_after(n)), expected);
        let mut series = first;
        let pauses = expected.map(|_| series.advance());
        assert_eq!(pauses, expected.map(Duration::from_millis));
    }
}
