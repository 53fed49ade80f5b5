//! Parsing and formatting of times and durations.

use anyhow::{Result, bail};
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

/// Parses a point in time, given as a duration before now (`10m`, `1h30m`), as a timestamp (`2026-01-02T03:04:05Z`), or in
/// this machine's time zone (`2026-01-02`, `2026-01-02 03:04`, `10:00`, `yesterday`, `yesterday 10:00`), into milliseconds since the epoch. An earlier time becomes the epoch.
///
/// # Errors
/// If the text is none of these.
pub fn parse_time(text: &str, now: Timestamp) -> Result<i64> {
    parse_time_in(text, now, TimeZone::system)
}

/// Does the same as [`parse_time`] for a time to which data returns, and prints how it reads one of another zone than UTC.
///
/// # Errors
/// Also for a time of day that has not come yet. It may be of another zone, and yesterday's would undo a day.
pub fn parse_restore_time(text: &str) -> Result<i64> {
    let (now, zone) = (Timestamp::now(), TimeZone::system());
    let at = restore_time(text, now, &zone)?;
    if !zone.to_offset(now).is_zero() {
        let local = Timestamp::from_millisecond(at)?.to_zoned(zone);
        crate::screen::print(format_args!(
            "{} here is {}.",
            local.strftime("%F %T %Z"),
            format_timestamp(at)
        ));
    }
    Ok(at)
}

fn restore_time(text: &str, now: Timestamp, zone: &TimeZone) -> Result<i64> {
    // PostgreSQL's log ends its times with `UTC`.
    let (bare, zone) = match text.strip_suffix("UTC").or(text.strip_suffix('Z')) {
        Some(bare) => (bare.trim(), TimeZone::UTC),
        None => (text.trim_end_matches("ago").trim(), zone.clone()),
    };
    if recent(&format!("today {bare}"), now, || zone.clone()).is_some_and(|today| today > now) {
        let clock = now.to_zoned(zone).strftime("%T %Z");
        bail!(
            api::message!("{text} has not come yet, because it is {clock} now"; "for yesterday, use --at 'yesterday {text}'")
        );
    }
    parse_time_in(bare, now, || zone.clone())
}

fn parse_time_in(text: &str, now: Timestamp, zone: impl Fn() -> TimeZone) -> Result<i64> {
    let local = |_| zone().to_timestamp(text.parse()?);
    if let Ok(at) = text.parse::<Timestamp>().or_else(local) {
        return Ok(at.as_millisecond().max(0));
    }
    if let Some(at) = recent(text, now, &zone) {
        return Ok(at.as_millisecond());
    }
    match length(text) {
        Some(back) => Ok(now
            .checked_sub(back)
            .map_or(0, |at| at.as_millisecond().max(0))),
        _ => bail!(
            "invalid time {text:?}: use a duration before now (10m, 1h30m), a time of day (10:00), yesterday, a date (2026-01-02) or a timestamp (2026-01-02T03:04:05Z)"
        ),
    }
}

/// Reads `today` or `yesterday`, a time of day, or both. A time alone is the last one that has passed.
fn recent(text: &str, now: Timestamp, zone: impl Fn() -> TimeZone) -> Option<Timestamp> {
    let text = text.to_lowercase();
    let mut days = [("today", 0), ("yesterday", 1)].into_iter();
    let day = days.find_map(|(word, back)| Some((text.strip_prefix(word)?.trim(), back)));
    let time = match day.map_or(&*text, |it| it.0) {
        "" if day.is_some() => jiff::civil::Time::midnight(),
        clock => ["%H:%M", "%H:%M:%S"]
            .iter()
            .find_map(|it| jiff::civil::Time::strptime(it, clock).ok())?,
    };
    let now = now.to_zoned(zone());
    let back = day.map_or(i32::from(time > now.time()), |it| it.1);
    let date = now.date().checked_sub(jiff::Span::new().days(back)).ok()?;
    now.time_zone().to_timestamp(date.to_datetime(time)).ok()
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
        let (noon, zone) = ("2026-01-02T11:00:00Z".parse().unwrap(), || {
            TimeZone::fixed(jiff::tz::offset(1))
        });
        for (text, expected) in [
            ("10:00", "2026-01-02T09:00:00Z"),
            ("9:05:30", "2026-01-02T08:05:30Z"),
            ("13:00", "2026-01-01T12:00:00Z"),
            ("today", "2026-01-01T23:00:00Z"),
            ("Yesterday", "2025-12-31T23:00:00Z"),
            ("yesterday 10:00", "2026-01-01T09:00:00Z"),
        ] {
            assert_eq!(
                format_timestamp(parse_time_in(text, noon, zone).unwrap()),
                expected
            );
        }
    }

    #[test]
    fn a_date_without_an_offset_is_local() {
        let zone = || TimeZone::fixed(jiff::tz::offset(2));
        let read = |text| parse_time_in(text, Timestamp::MAX, zone).map(format_timestamp);
        assert_eq!(read("2026-01-02").unwrap(), "2026-01-01T22:00:00Z");
        assert_eq!(read("2026-01-02 03:04").unwrap(), "2026-01-02T01:04:00Z");
        assert_eq!(read("2026-01-02T03:04Z").unwrap(), "2026-01-02T03:04:00Z");
        assert!(read("2026-02-30").is_err());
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
    fn a_restore_takes_yesterday_only_by_name() {
        let (now, zone) = (
            "2026-01-02T12:00:00Z".parse().unwrap(),
            TimeZone::get("Europe/Berlin").unwrap(),
        );
        let read = |text| {
            restore_time(text, now, &zone)
                .map(format_timestamp)
                .map_err(|error| error.to_string())
        };
        for text in [
            "12:50",
            "11:50 UTC",
            "2026-01-02 11:50:00.123 UTC",
            "2026-01-02T11:50:00Z",
            "10 minutes ago",
            "10m",
        ] {
            assert_eq!(read(text).as_deref(), Ok("2026-01-02T11:50:00Z"), "{text}");
        }
        assert!(
            read("13:01")
                .unwrap_err()
                .contains("--at 'yesterday 13:01'")
        );
        assert_eq!(read("yesterday 13:01").unwrap(), "2026-01-01T12:01:00Z");
    }
}
