//! Times in requests and responses.

use super::error::{ApiError, Result};
use jiff::{SignedDuration, Timestamp, civil::DateTime, tz::TimeZone};

/// Time of something that hasn't happened.
pub(crate) const NEVER: &str = "0001-01-01T00:00:00Z";

/// Parses seconds since 1970 with a fraction, RFC 3339, a local date, or a duration before now such as `24h`.
pub(crate) fn parse(text: &str) -> Result<Timestamp> {
    let seconds = || {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        Timestamp::new(
            whole.parse().ok()?,
            format!("{fraction:0<9.9}").parse().ok()?,
        )
        .ok()
    };
    seconds()
        .or_else(|| text.parse().ok())
        .or_else(|| {
            TimeZone::system()
                .to_timestamp(text.parse::<DateTime>().ok()?)
                .ok()
        })
        .or_else(|| {
            let back = text.parse::<SignedDuration>().ok()?;
            let farthest = match back.is_negative() {
                true => Timestamp::MAX,
                false => Timestamp::UNIX_EPOCH,
            };
            let at = Timestamp::now().checked_sub(back).unwrap_or(farthest);
            Some(at.max(Timestamp::UNIX_EPOCH))
        })
        .ok_or_else(|| {
            ApiError::invalid(format!(
                "{text:?} is not a time; write 2025-01-31T12:00:00Z, 1738324800 or 24h"
            ))
        })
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
