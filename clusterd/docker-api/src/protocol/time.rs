//! Times in requests and responses.

use super::error::{ApiError, Result};
use api::syntax::time::{self, Context, LaterToday};
use jiff::{SignedDuration, Timestamp, tz::TimeZone};

/// Time of something that hasn't happened.
pub(crate) const NEVER: &str = "0001-01-01T00:00:00Z";

/// Parses a time like `clusterctl`, or in one of the two further forms of Docker's API.
pub(crate) fn parse(text: &str) -> Result<Timestamp> {
    let now = Timestamp::now();
    if let Some(at) = seconds_since_epoch(text).or_else(|| negative_age(text, now)) {
        return Ok(at);
    }
    let context = Context {
        now,
        zone: Some(TimeZone::system()),
        later_today: LaterToday::Yesterday,
    };
    time::parse(text, &context).map_err(ApiError::invalid)
}

fn seconds_since_epoch(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let nanos = format!("{fraction:0<9.9}").parse().ok()?;
    Timestamp::new(whole.parse().ok()?, nanos).ok()
}

/// Reads a duration such as `-10m`, which is a time in the future.
fn negative_age(text: &str, now: Timestamp) -> Option<Timestamp> {
    if !text.starts_with('-') {
        return None;
    }
    let age: SignedDuration = text.parse().ok()?;
    Some(now.checked_sub(age).unwrap_or(Timestamp::MAX))
}

/// Formats a time as RFC 3339 with nine digits.
pub(crate) fn format(at: Timestamp) -> String {
    format!("{at:.9}")
}

/// Formats milliseconds since 1970 like [`format`].
pub(crate) fn format_ms(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| NEVER.to_owned(), format)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extreme_times_are_read_or_refused() {
        for (text, at) in [
            ("999999999h", Timestamp::UNIX_EPOCH),
            ("9223372036854775807s", Timestamp::UNIX_EPOCH),
            ("-9223372036854775808s", Timestamp::MAX),
        ] {
            assert_eq!(parse(text).ok(), Some(at), "{text}");
        }
        for wrong in ["9223372036854775807", "-9223372036854775808.9", "1e99", "."] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
        for edge in [
            "-377705023201.-99999999",
            "253402207200.999999999",
            "9999-12-31T23:59:59",
        ] {
            if let Ok(at) = parse(edge) {
                assert!(format(at).ends_with('Z'), "{edge}");
            }
        }
        assert_eq!(format_ms(i64::MAX), NEVER);
    }
}
