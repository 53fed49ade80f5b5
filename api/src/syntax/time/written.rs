//! Splits the text of a time into its parts, which programs print in many orders.

use super::zone::Zone;
use jiff::civil::{Date, DateTime, Time, Weekday};
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use regex::Regex;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];

/// The parts of a time. At least one of the first three is present.
#[derive(Debug, Default)]
pub(super) struct Written {
    pub day: Option<Day>,
    pub weekday: Option<Weekday>,
    pub time: Option<Time>,
    pub zones: Vec<Zone>,
}

#[derive(Debug)]
pub(super) enum Day {
    Today,
    Yesterday,
    WithoutYear {
        month: i8,
        day: i8,
    },
    /// One date, or two for a text such as `01/02/2026`.
    OneOf(Vec<Date>),
}

/// Parts of a date that are separate words, as in `Jan 2 14:32:10 2026`.
#[derive(Default)]
struct DateWords {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
}

impl Written {
    pub fn read(text: &str) -> Option<Self> {
        Self::of_volume_name(text)
            .or_else(|| Self::of_iso_8601(text))
            .or_else(|| Self::of_words(text))
    }

    /// Reads the time in the name of a volume that was set aside, which is in UTC.
    fn of_volume_name(text: &str) -> Option<Self> {
        if text.len() != "20260102-030405".len() {
            return None;
        }
        let time = DateTime::strptime("%Y%m%d-%H%M%S", text).ok()?;
        Self::of_iso_8601(&format!("{time}Z"))
    }

    fn of_iso_8601(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text).ok()?;
        let zones = match (pieces.to_numeric_offset(), pieces.time_zone_annotation()) {
            (Some(offset), _) => vec![Zone::Offset(offset)],
            (None, None) => Vec::new(),
            // The zone in brackets is read as a word.
            (None, Some(_)) => return None,
        };
        Some(Self {
            day: Some(Day::OneOf(vec![pieces.date()])),
            weekday: None,
            time: pieces.time(),
            zones,
        })
    }

    fn of_words(text: &str) -> Option<Self> {
        let mut rest = text.to_lowercase();
        // Our own output adds the age to a time, and PostgreSQL's log the PID.
        take::<0>(&mut rest, r" \([a-z0-9 ]+ ago\)$| \[[0-9]+\]$");
        let mut written = Self::default();
        if let Some(dates) = take_date(&mut rest) {
            if dates.is_empty() {
                return None;
            }
            written.day = Some(Day::OneOf(dates));
        }
        if let Some(clock) = take_clock(&mut rest) {
            written.time = Some(time_of_day(&clock)?);
        }
        let mut date = DateWords::default();
        for word in rest.split(|c: char| c.is_whitespace() || ",;[]()".contains(c)) {
            written.add_word(word, &mut date)?;
        }
        match (date.year, date.month, date.day) {
            (None, None, None) => {}
            (None, Some(month), Some(day)) => {
                set_once(&mut written.day, Day::WithoutYear { month, day })?
            }
            (Some(year), Some(month), Some(day)) => {
                let date = Date::new(year, month, day).ok()?;
                set_once(&mut written.day, Day::OneOf(vec![date]))?;
            }
            _ => return None,
        }
        (written.day.is_some() || written.weekday.is_some() || written.time.is_some())
            .then_some(written)
    }

    /// Returns `None` if the word is invalid, or repeats a part.
    fn add_word(&mut self, word: &str, date: &mut DateWords) -> Option<()> {
        if let Some(month) = number_of(word, &MONTHS) {
            return set_once(&mut date.month, month);
        }
        if let Some(weekday) = number_of(word, &WEEKDAYS) {
            return set_once(
                &mut self.weekday,
                Weekday::from_monday_one_offset(weekday).ok()?,
            );
        }
        let is_number = word.bytes().all(|byte| byte.is_ascii_digit());
        match word {
            "" | "at" => Some(()),
            "today" => set_once(&mut self.day, Day::Today),
            "yesterday" => set_once(&mut self.day, Day::Yesterday),
            "noon" => set_once(&mut self.time, Time::constant(12, 0, 0, 0)),
            _ if is_number && word.len() == 4 => set_once(&mut date.year, word.parse().ok()?),
            _ if is_number => set_once(&mut date.day, word.parse().ok()?),
            _ => {
                self.zones.push(zone(word)?);
                (self.zones.len() <= 2).then_some(())
            }
        }
    }
}

fn set_once<T>(part: &mut Option<T>, value: T) -> Option<()> {
    part.replace(value).is_none().then_some(())
}

/// Returns the position, from 1, of the name that a word spells or abbreviates.
fn number_of(word: &str, names: &[&str]) -> Option<i8> {
    let index = names
        .iter()
        .position(|name| word.len() >= 3 && name.starts_with(word))?;
    i8::try_from(index + 1).ok()
}

/// Returns a pattern, which is compiled at its first use.
fn compiled(pattern: &'static str) -> Option<Regex> {
    static COMPILED: Mutex<BTreeMap<&str, Option<Regex>>> = Mutex::new(BTreeMap::new());
    let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
    compiled
        .entry(pattern)
        .or_insert_with(|| Regex::new(pattern).ok())
        .clone()
}

/// Replaces the first match of a pattern with a space, and returns its groups. An absent group is empty.
fn take<const GROUPS: usize>(text: &mut String, pattern: &'static str) -> Option<[String; GROUPS]> {
    let found = compiled(pattern)?.captures(text)?;
    let groups = std::array::from_fn(|index| {
        found
            .get(index + 1)
            .map_or("", |group| group.as_str())
            .to_owned()
    });
    text.replace_range(found.get(0)?.range(), " ");
    Some(groups)
}

/// Takes a date that has no spaces from a text, and returns its valid readings.
fn take_date(text: &mut String) -> Option<Vec<Date>> {
    const YEAR_FIRST: &str = r"\b([0-9]{4})[-/]([0-9]{1,2})[-/]([0-9]{1,2})(?:t|_|\b)";
    const NAMED_MONTH: &str = r"\b([0-9]{1,2})[-/]([a-z]{3})[-/]([0-9]{4})\b:?";
    const WITH_DOTS: &str = r"\b([0-9]{1,2})\.([0-9]{1,2})\.([0-9]{4})\b";
    const WITH_SLASHES: &str = r"\b([0-9]{1,2})/([0-9]{1,2})/([0-9]{4})\b";
    let readings = if let Some([year, month, day]) = take(text, YEAR_FIRST) {
        vec![date(&year, &month, &day)]
    } else if let Some([day, month, year]) =
        take(text, NAMED_MONTH).or_else(|| take(text, WITH_DOTS))
    {
        vec![date(&year, &month, &day)]
    } else {
        let [first, second, year] = take(text, WITH_SLASHES)?;
        vec![date(&year, &first, &second), date(&year, &second, &first)]
    };
    Some(readings.into_iter().flatten().collect())
}

fn date(year: &str, month: &str, day: &str) -> Option<Date> {
    let month = month.parse().ok().or_else(|| number_of(month, &MONTHS))?;
    Date::new(year.parse().ok()?, month, day.parse().ok()?).ok()
}

/// Takes a time of day from a text. Returns its hour, minute, second, fraction, and the `a` or `p` of a 12-hour clock.
fn take_clock(text: &mut String) -> Option<[String; 5]> {
    const WITH_MINUTES: &str =
        r"(?:^|[\s\[,])([0-9]{1,2}):([0-9]+)(?::([0-9]+)(?:[.,]([0-9]+))?)?(?:\s*([ap])\.?m\b\.?)?";
    const HOUR_ONLY: &str = r"(?:^|\s)([0-9]{1,2})()()()\s*([ap])\.?m\b\.?";
    take(text, WITH_MINUTES).or_else(|| take(text, HOUR_ONLY))
}

fn time_of_day([hour, minute, second, fraction, half]: &[String; 5]) -> Option<Time> {
    let hour = match (hour.parse::<i8>().ok()?, half.as_str()) {
        (hour, "") => hour,
        (hour @ 1..=12, "a") => hour % 12,
        (hour @ 1..=12, _) => hour % 12 + 12,
        _ => return None,
    };
    format!("{hour:02}:{minute:0>2}:{second:0>2}.{fraction:0<9}")
        .parse()
        .ok()
}

fn zone(word: &str) -> Option<Zone> {
    const OFFSET: &str = "^(?:utc|gmt)?([-+])([0-9]{1,2})(?::?([0-5][0-9]))?$";
    if matches!(word, "z" | "utc" | "gmt") {
        return Some(Zone::Offset(Offset::UTC));
    }
    let Some([sign, hours, minutes]) = take(&mut word.to_owned(), OFFSET) else {
        return word
            .starts_with(char::is_alphabetic)
            .then(|| Zone::Word(word.to_uppercase()));
    };
    let seconds = hours.parse::<i32>().ok()? * 3_600 + minutes.parse::<i32>().unwrap_or(0) * 60;
    let offset = Offset::from_seconds(seconds).ok()?;
    Some(Zone::Offset(if sign == "-" { -offset } else { offset }))
}
