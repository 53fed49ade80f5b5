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
            Timestamp::now()
                .checked_sub(text.parse::<SignedDuration>().ok()?)
                .ok()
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
