//! Points in time, as people type them and as programs print them. Pure.
//!
//! `written` splits a text into its date, time of day and zones, and `zone` finds the moments that these can mean. Every word
//! must be understood, and exactly one moment must remain.

mod written;
mod zone;

use super::duration;
use crate::message;
use crate::model::Message;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp, ToSpan, ZonedDateTime};
use std::collections::BTreeMap;
use written::{Day, Written};

/// Meaning of a time without a date that is later than now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaterToday {
    Yesterday,
    /// For restores. The time may be of another zone, and yesterday's would undo a whole day.
    Refused,
}

/// The user's circumstances, which complete a time.
#[derive(Debug, Clone)]
pub struct Context {
    pub now: Timestamp,
    /// Zone of a time that names none. If it is absent, such a time is refused.
    pub zone: Option<TimeZone>,
    pub later_today: LaterToday,
}

/// Reason why a text is not one moment.
enum Problem {
    Invalid,
    NoZone,
    UnknownWord(String),
    /// The weekday doesn't fit the date, or two zones differ.
    Contradiction,
    Ambiguous(Vec<ZonedDateTime>),
    /// Has the present time in the text's zone.
    NotYet(ZonedDateTime),
}

/// Reads a point in time. One before 1970 becomes the start of that year.
///
/// # Errors
/// If the text means no moment, or several.
pub fn parse(text: &str, context: &Context) -> Result<Timestamp, Message> {
    let text = text.trim();
    match read(text, context) {
        Ok(at) => Ok(at.max(Timestamp::UNIX_EPOCH)),
        Err(problem) => Err(problem.explain(text)),
    }
}

fn read(text: &str, context: &Context) -> Result<Timestamp, Problem> {
    if let Some(at) = since_epoch(text) {
        return Ok(at);
    }
    if let Some(age) = age(text) {
        return Ok(context
            .now
            .checked_sub(age)
            .unwrap_or(Timestamp::UNIX_EPOCH));
    }
    let written = Written::read(text).ok_or(Problem::Invalid)?;
    let mut readings = BTreeMap::new();
    for zone in zone::candidates(&written.zones, context)? {
        let now = context.now.to_zoned_datetime(zone);
        for reading in readings_in_zone(&written, &now, context.later_today)? {
            readings.insert(reading.timestamp(), reading);
        }
    }
    let local = readings
        .values()
        .next()
        .and_then(|reading| zone::in_other_season(&written.zones, reading, context));
    readings.extend(local.map(|local| (local.timestamp(), local)));
    match readings.first_key_value() {
        None => Err(Problem::Contradiction),
        Some((at, _)) if readings.len() == 1 => Ok(*at),
        Some(_) => Err(Problem::Ambiguous(readings.into_values().collect())),
    }
}

/// Reads the seconds since 1970 of `date +%s`, or the milliseconds of our JSON. Other lengths are more likely a date.
fn since_epoch(text: &str) -> Option<Timestamp> {
    let number = text.strip_prefix('@').unwrap_or(text);
    let whole = number.split('.').next()?;
    if !number
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'.')
    {
        return None;
    }
    let unit = match whole.len() {
        10 => "s",
        13 => "ms",
        _ => return None,
    };
    Timestamp::from_nanosecond(duration::nanos(&format!("{number}{unit}"))?.into()).ok()
}

/// Reads a duration before now, such as `1h30m` or `2 days ago`.
fn age(text: &str) -> Option<SignedDuration> {
    if text.eq_ignore_ascii_case("now") || text == "less than a second ago" {
        return Some(SignedDuration::ZERO);
    }
    let length = match text.strip_suffix("ago") {
        Some(length) => length.trim_end(),
        // jiff would take a time of day for hours, minutes and seconds.
        None if text.contains(':') => return None,
        None => text,
    };
    if let Some(nanos) = duration::nanos(length) {
        return std::time::Duration::from_nanos(nanos).try_into().ok();
    }
    let length = match length.split_once(' ') {
        Some(("a" | "an", unit)) => format!("1 {unit}"),
        _ => length.to_owned(),
    };
    let age = match length.parse::<Span>() {
        Ok(span) => span.to_duration(SpanRelativeTo::days_are_24_hours()),
        Err(_) => length.parse(),
    };
    age.ok().filter(|age| !age.is_negative())
}

/// Returns the moments that a text can mean in the zone of `now`.
fn readings_in_zone(
    written: &Written,
    now: &ZonedDateTime,
    later_today: LaterToday,
) -> Result<Vec<ZonedDateTime>, Problem> {
    let mut readings = Vec::new();
    for date in dates(written, now.date()).ok_or(Problem::Invalid)? {
        if written
            .weekday
            .is_none_or(|weekday| weekday == date.weekday())
        {
            readings.extend(zone::moments(date, written.time, now.time_zone())?);
        }
    }
    let has_only_time = written.day.is_none() && written.weekday.is_none();
    if !has_only_time || readings.iter().any(|reading| reading <= now) {
        return Ok(readings);
    }
    match later_today {
        LaterToday::Refused => Err(Problem::NotYet(now.clone())),
        LaterToday::Yesterday => zone::moments(
            now.date().saturating_sub(1.day()),
            written.time,
            now.time_zone(),
        ),
    }
}

/// Returns the dates that a text can mean. An incomplete date is the most recent one.
fn dates(written: &Written, today: Date) -> Option<Vec<Date>> {
    let date = match (&written.day, written.weekday) {
        (Some(Day::OneOf(dates)), _) => return Some(dates.clone()),
        (Some(Day::Today), _) | (None, None) => Ok(today),
        (Some(Day::Yesterday), _) => today.yesterday(),
        (None, Some(weekday)) => today.tomorrow().ok()?.nth_weekday(-1, weekday),
        (Some(Day::WithoutYear { month, day }), _) => {
            // The machine that has printed the date may be a day ahead.
            let latest = today.tomorrow().ok()?;
            let is_last_year = (*month, *day) > (latest.month(), latest.day());
            Date::new(latest.year() - i16::from(is_last_year), *month, *day)
        }
    };
    Some(vec![date.ok()?])
}

impl Problem {
    fn explain(self, text: &str) -> Message {
        match self {
            Self::Invalid => message!(
                "invalid time {text:?}:";
                "use a duration before now (10m, 1h30m), a time of day (10:00), yesterday, a date (2026-01-02) or a timestamp (2026-01-02T03:04:05Z)"
            ),
            Self::NoZone => {
                message!("{text:?} is no time with a zone"; "write it like 2026-01-02T14:31:50Z")
            }
            Self::UnknownWord(word) => message!(
                "invalid time {text:?}: {word:?} is no known time zone";
                "write the zone as UTC, +01:00 or Europe/Berlin"
            ),
            Self::Contradiction => message!(
                "invalid time {text:?}: its weekday doesn't fit its date, or it has two different zones";
                "write it like 2026-01-02T14:31:50Z"
            ),
            Self::Ambiguous(readings) => {
                let readings: Vec<String> = readings.iter().map(with_offset_and_utc).collect();
                message!(
                    "the time {text:?} is ambiguous: it can mean {}", readings.join(" or ");
                    "give one of these"
                )
            }
            Self::NotYet(now) => message!(
                "{text} has not come yet, because it is {} now", now.strftime("%T %Z");
                "for yesterday, use --at 'yesterday {text}'"
            ),
        }
    }
}

fn with_offset_and_utc(reading: &ZonedDateTime) -> String {
    let at = reading.timestamp();
    if reading.offset().is_zero() {
        return at.to_string();
    }
    format!("{} ({at})", at.display_with_offset(reading.offset()))
}

#[cfg(test)]
mod tests;
