//! Time zones, by their offsets, names and abbreviations.

use super::{Context, Problem};
use jiff::civil::{Date, Time};
use jiff::tz::{self, AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp, ZonedDateTime};
use std::collections::BTreeSet;

/// A zone in a text.
#[derive(Debug, Clone)]
pub(super) enum Zone {
    Offset(Offset),
    /// A name such as `Europe/Berlin`, or an abbreviation such as `CET`.
    Word(String),
}

/// Returns the zones that fit all those of a text. Go, for example, prints both an offset and an abbreviation.
pub(super) fn candidates(written: &[Zone], context: &Context) -> Result<Vec<TimeZone>, Problem> {
    let Some((first, others)) = written.split_first() else {
        return Ok(vec![context.zone.clone().ok_or(Problem::NoZone)?]);
    };
    let mut zones = meanings(first, context.zone.as_ref(), context.now)?;
    for other in others {
        let allowed = meanings(other, None, context.now)?;
        zones.retain(|zone| allowed.contains(zone));
    }
    Ok(zones)
}

/// Returns the zones that a word can mean. An abbreviation of the user's own zone means that one.
fn meanings(zone: &Zone, own: Option<&TimeZone>, now: Timestamp) -> Result<Vec<TimeZone>, Problem> {
    let word = match zone {
        Zone::Offset(offset) => return Ok(vec![TimeZone::fixed(*offset)]),
        Zone::Word(word) => word,
    };
    if word.contains('/') {
        let named = TimeZone::get(word).map_err(|_| Problem::UnknownWord(word.clone()))?;
        return Ok(vec![named]);
    }
    let mut offsets = own
        .map(|own| offsets_called(word, own, now))
        .unwrap_or_default();
    if offsets.is_empty() {
        offsets = offsets_anywhere(word, now);
    }
    if offsets.is_empty() {
        return Err(Problem::UnknownWord(word.clone()));
    }
    Ok(offsets.into_iter().map(TimeZone::fixed).collect())
}

/// Returns the user's local time as a second reading, if a text has the abbreviation of the wrong season, such as `CET` in July.
pub(super) fn in_other_season(
    written: &[Zone],
    reading: &ZonedDateTime,
    context: &Context,
) -> Option<ZonedDateTime> {
    let [Zone::Word(word)] = written else {
        return None;
    };
    let own = context.zone.as_ref()?;
    if offsets_called(word, own, context.now).is_empty()
        || own.to_offset(reading.timestamp()) == reading.offset()
    {
        return None;
    }
    reading.datetime().to_zoned_datetime(own.clone()).ok()
}

fn offsets_anywhere(abbreviation: &str, now: Timestamp) -> BTreeSet<Offset> {
    let names = tz::db().available();
    let zones = names.filter_map(|name| TimeZone::get(name.as_str()).ok());
    zones
        .flat_map(|zone| offsets_called(abbreviation, &zone, now))
        .collect()
}

/// Returns the offsets for which a zone has used an abbreviation during the last year.
fn offsets_called(abbreviation: &str, zone: &TimeZone, now: Timestamp) -> BTreeSet<Offset> {
    const SEASON: SignedDuration = SignedDuration::from_hours(91 * 24);
    (0..4)
        .filter_map(|seasons| now.checked_sub(SEASON * seasons).ok())
        .map(|at| zone.to_offset_info(at))
        .filter(|info| info.abbreviation().eq_ignore_ascii_case(abbreviation))
        .map(|info| info.offset())
        .collect()
}

/// Returns the moments of a local time: two in an hour that a change of the clocks repeats or skips. Without a time, returns
/// the start of the day.
pub(super) fn moments(
    date: Date,
    time: Option<Time>,
    zone: &TimeZone,
) -> Result<Vec<ZonedDateTime>, Problem> {
    let Some(time) = time else {
        return Ok(vec![
            date.to_zoned_datetime(zone.clone())
                .map_err(|_| Problem::Invalid)?,
        ]);
    };
    let local = date.to_datetime(time);
    let offsets = match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => vec![offset],
        AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } => {
            vec![before, after]
        }
    };
    offsets
        .into_iter()
        .map(|offset| {
            local
                .to_zoned_datetime(TimeZone::fixed(offset))
                .map_err(|_| Problem::Invalid)
        })
        .collect()
}
