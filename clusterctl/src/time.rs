//! Parsing and formatting of times and durations.

use anyhow::{Result, bail};
use api::syntax::time::{self, Context, LaterToday};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

pub use api::text::{ago, clock_offset, format_duration, format_timestamp};

/// Reads a duration as a Compose file does. Released versions also took jiff's spellings, such as `2 hours`.
fn length(text: &str) -> Option<std::time::Duration> {
    let spelled_out = || text.parse::<SignedDuration>().ok()?.try_into().ok();
    let nanos = api::syntax::duration::nanos(text);
    nanos
        .map(std::time::Duration::from_nanos)
        .or_else(spelled_out)
}

/// Parses a duration such as `30m`, `6h` or `1h30m` into milliseconds. Zero is allowed.
///
/// # Errors
/// If the text is not a duration, or is negative.
pub fn parse_interval_ms(text: &str) -> Result<u64> {
    match length(text).and_then(|length| u64::try_from(length.as_millis()).ok()) {
        Some(length) => Ok(length),
        _ => bail!("invalid duration {text:?}: use a value such as 30m, 6h or 1h30m"),
    }
}

/// Formats milliseconds the way [`parse_interval_ms`] reads them: `1h30m`.
pub fn format_interval_ms(ms: u64) -> String {
    let length = SignedDuration::from_millis(i64::try_from(ms).unwrap_or(i64::MAX));
    format!("{length:#}").replace(' ', "")
}

/// Parses a duration longer than zero, as Go and Compose write it: `90s`, `1h30m`, `720h`.
///
/// # Errors
/// If the text is not such a duration.
pub fn parse_duration(text: &str) -> Result<std::time::Duration> {
    match length(text) {
        Some(length) if !length.is_zero() => Ok(length),
        _ => bail!("invalid duration {text:?}: use a value such as 90s, 1h30m or 720h"),
    }
}

/// Parses a point in time into milliseconds since the epoch. One without a zone is in this machine's.
///
/// # Errors
/// If the text means no moment, or several.
pub fn parse_time(text: &str, now: Timestamp) -> Result<i64> {
    Ok(parse_here(text, now, LaterToday::Yesterday)?.as_millisecond())
}

/// Does the same as [`parse_time`] for the end of a period. A time of day is today's if yesterday's would be before `since`.
///
/// # Errors
/// If the text means no moment, or several.
pub fn parse_end(text: &str, since: Option<i64>, now: Timestamp) -> Result<i64> {
    let until = parse_time(text, now)?;
    if since.is_none_or(|since| since <= until) {
        return Ok(until);
    }
    Ok(parse_time(&format!("today {text}"), now).unwrap_or(until))
}

/// Does the same as [`parse_time`] for a time to which data returns, and prints the result.
///
/// # Errors
/// Also for a time of day that has not come yet.
pub fn parse_restore_time(text: &str) -> Result<i64> {
    let now = Timestamp::now();
    let at = parse_here(text, now, LaterToday::Refused)?.as_millisecond();
    let understood = describe(Timestamp::from_millisecond(at)?, now, TimeZone::system());
    crate::screen::print(format_args!("--at is {understood}."));
    Ok(at)
}

fn parse_here(text: &str, now: Timestamp, later_today: LaterToday) -> Result<Timestamp> {
    let context = Context {
        now,
        zone: Some(TimeZone::system()),
        later_today,
    };
    match time::parse(text, &context) {
        Ok(at) => Ok(at),
        Err(refusal) => bail!(refusal),
    }
}

/// Returns a time in UTC with its age, and in the user's zone if that is another one.
fn describe(at: Timestamp, now: Timestamp, zone: TimeZone) -> String {
    let age = if at > now {
        "in the future".to_owned()
    } else {
        ago(at.as_millisecond(), now)
    };
    let local = at.to_zoned_datetime(zone);
    if local.offset().is_zero() {
        return format!("{at} ({age})");
    }
    format!(
        "{at} ({age}), which is {} here",
        local.strftime("%F %T%.f %Z")
    )
}

/// Parses a duration of at least one millisecond, such as `1s` or `500ms`, into milliseconds.
///
/// # Errors
/// If the text is not such a duration, or is longer than 49 days.
pub fn parse_millis(text: &str) -> Result<u32> {
    match length(text).and_then(|span| u32::try_from(span.as_millis()).ok()) {
        Some(ms) if ms > 0 => Ok(ms),
        _ => bail!("invalid duration {text:?}: use a value such as 1s or 500ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn past_times_are_shown_in_their_largest_unit() {
        let now = Timestamp::from_millisecond(100_000_000_000).unwrap();
        let at = |seconds: i64| now.as_millisecond() - seconds * 1000;
        assert_eq!(ago(at(0), now), "less than a second ago");
        assert_eq!(ago(at(1), now), "1 second ago");
        assert_eq!(ago(at(119), now), "1 minute ago");
        assert_eq!(ago(at(7200), now), "2 hours ago");
        assert_eq!(ago(at(-5), now), "less than a second ago");
    }

    #[test]
    fn a_formatted_interval_parses_to_the_same_value() {
        for text in ["6h", "30m", "1h30m", "1m30s"] {
            assert_eq!(format_interval_ms(parse_interval_ms(text).unwrap()), text);
        }
    }

    #[test]
    fn durations_are_parsed_into_milliseconds() {
        assert_eq!(parse_millis("1s").unwrap(), 1_000);
        assert_eq!(parse_millis("500ms").unwrap(), 500);
        for wrong in ["1", "0s", "-1s", "soon", "2000h"] {
            assert!(parse_millis(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_time_is_a_duration_before_now_or_a_timestamp() {
        let now: Timestamp = "2026-01-02T03:04:05Z".parse().unwrap();
        assert_eq!(
            parse_time("10m", now).unwrap(),
            now.as_millisecond() - 600_000
        );
        assert_eq!(
            parse_time("1h30m", now).unwrap(),
            now.as_millisecond() - 5_400_000
        );
        assert_eq!(
            parse_time("2026-01-02T03:04:05Z", now).unwrap(),
            now.as_millisecond()
        );
        assert!(parse_time("tomorrow", now).is_err());
    }

    #[test]
    fn extreme_times_are_read_or_refused() {
        let now: Timestamp = "2026-01-02T03:04:05Z".parse().unwrap();
        for early in ["999999999h", "9223372036854775807s", "0001-01-01T00:00:00Z"] {
            assert_eq!(parse_time(early, now).unwrap(), 0, "{early}");
        }
        for wrong in ["-9223372036854775808s", "99999999999999999999h"] {
            assert!(parse_time(wrong, now).is_err(), "{wrong}");
            assert!(parse_duration(wrong).is_err(), "{wrong}");
            assert!(parse_millis(wrong).is_err(), "{wrong}");
            assert!(parse_interval_ms(wrong).is_err(), "{wrong}");
        }
        assert!(ago(i64::MIN, now).ends_with("days ago"));
        assert_eq!(format_timestamp(i64::MAX), i64::MAX.to_string());
        assert!(format_interval_ms(u64::MAX).starts_with("2562047788015h"));
    }

    #[test]
    fn the_time_of_a_restore_is_shown_with_its_age_and_in_both_zones() {
        let now = "2026-01-02T12:00:00Z".parse().unwrap();
        let at = "2026-01-02T11:49:00.123Z".parse().unwrap();
        let in_utc = "2026-01-02T11:49:00.123Z (10 minutes ago)";
        assert_eq!(describe(at, now, TimeZone::UTC), in_utc);
        assert_eq!(
            describe(at, now, TimeZone::get("Europe/Berlin").unwrap()),
            format!("{in_utc}, which is 2026-01-02 12:49:00.123 CET here")
        );
    }

    #[test]
    fn a_period_may_end_later_today() {
        let now = "2026-01-02T14:00:00Z".parse().unwrap();
        for (start, minutes) in [("13:00 UTC", 90), ("14:20 UTC", 10)] {
            let since = parse_time(start, now).unwrap();
            assert_eq!(
                parse_end("14:30 UTC", Some(since), now).unwrap() - since,
                minutes * 60_000
            );
        }
    }
}
