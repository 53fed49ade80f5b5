//! Waits between failed attempts to reach a receiver. Pure.

use api::model::Timestamp;

const WAITS: support::Backoff = support::Backoff::ms(1_000, 300_000);
/// Longest wait that a receiver can demand.
const RETRY_AFTER_MS_MAX: u64 = 3_600_000;

#[derive(Debug, Default)]
pub struct Backoff {
    failures: u32,
    until_ms: u64,
}

impl Backoff {
    /// Returns the number of failures in a row.
    pub fn failures(&self) -> u32 {
        self.failures
    }

    pub fn allows(&self, now_ms: u64) -> bool {
        now_ms >= self.until_ms
    }

    /// Doubles the wait, up to the interval of a ping. The receiver's `Retry-After` can only lengthen it.
    pub fn fail(&mut self, now_ms: u64, retry_after_ms: Option<u64>, every_ms: Option<u64>) {
        let own = WAITS.ms_after(self.failures);
        let own = own.min(every_ms.unwrap_or(own));
        let demanded = retry_after_ms.unwrap_or(0).min(RETRY_AFTER_MS_MAX);
        self.until_ms = now_ms + own.max(demanded);
        self.failures = self.failures.saturating_add(1);
    }
}

/// Reads the value of `Retry-After`, which is a number of seconds or a date, as milliseconds from now.
pub fn retry_after_ms(value: &str, now: Timestamp) -> Option<u64> {
    if let Ok(seconds) = value.trim().parse::<f64>() {
        let wait = std::time::Duration::try_from_secs_f64(seconds).ok()?;
        return u64::try_from(wait.as_millis()).ok();
    }
    let date = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(value);
    Some(Timestamp(date.ok()?.as_millisecond()).since_ms(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_doubles_within_its_bounds() {
        let mut backoff = Backoff::default();
        let mut wait = |retry_after_ms, every_ms| {
            backoff.fail(0, retry_after_ms, every_ms);
            backoff.until_ms / 1_000
        };
        let waits: Vec<u64> = (0..100).map(|_| wait(None, None)).collect();
        assert_eq!((&waits[..4], waits[99]), (&[1, 2, 4, 8][..], 300));
        assert_eq!(wait(None, Some(60_000)), 60);
        assert_eq!(wait(Some(900_000), Some(60_000)), 900);
        assert_eq!(wait(Some(u64::MAX), None), 3_600);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (value, ms) in [
            ("120", Some(120_000)),
            ("1.5", Some(1_500)),
            ("Thu, 01 Jan 1970 00:01:00 GMT", Some(50_000)),
            ("Thu, 01 Jan 1970 00:00:00 GMT", Some(0)),
            ("-1", None),
            ("NaN", None),
            ("soon", None),
        ] {
            assert_eq!(retry_after_ms(value, Timestamp(10_000)), ms, "{value}");
        }
    }
}
