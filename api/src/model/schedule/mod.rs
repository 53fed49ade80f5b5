//! Schedules in cron's syntax, for jobs and backups.
//!
//! When the clocks go forward, a fixed time in the gap is due right after it. When they go back, a fixed time is due
//! once, and a pattern such as `*/5` keeps its interval.

mod spelling;

use super::Timestamp;
use crate::wire::Proto;
use croner::Cron;
use croner::parser::{CronParser, Year};
use jiff::ZonedDateTime;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Longest expression, bytes.
const CRON_BYTES_MAX: usize = 256;

/// Times at which something is due.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Schedule {
    /// Five fields, six with seconds first, or a name such as `@daily`.
    pub cron: String,
    /// Name such as `Europe/Berlin`; empty for UTC.
    pub time_zone: String,
}

/// Reason why a [`Schedule`] is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    /// The expression can't be read.
    #[error(
        "{cron:?} is no schedule ({reason}); give minute, hour, day, month and weekday, as in \"0 3 * * *\", or a name such as \"@weekly\""
    )]
    Syntax {
        /// The expression.
        cron: String,
        /// The parser's message.
        reason: String,
    },
    /// No date matches, as with 30 February.
    #[error("the schedule {0:?} is never due; check its day and month")]
    NeverDue(String),
    /// The time zone doesn't exist.
    #[error("{0:?} is no time zone; give a name such as Europe/Berlin or UTC")]
    TimeZone(String),
}

impl Schedule {
    /// Returns a checked schedule.
    pub fn new(cron: &str, time_zone: &str) -> Result<Self, ScheduleError> {
        let schedule = Self {
            cron: cron.split_whitespace().collect::<Vec<_>>().join(" "),
            time_zone: time_zone.trim().to_owned(),
        };
        schedule.check().map(|()| schedule)
    }

    /// Checks a schedule that came from a client.
    pub fn check(&self) -> Result<(), ScheduleError> {
        self.parse()?;
        match self.next_after(Timestamp(0)) {
            Some(_) => Ok(()),
            None => Err(ScheduleError::NeverDue(self.cron.clone())),
        }
    }

    /// Returns the first due time that is later than `after`, or `None` for an invalid schedule.
    #[must_use]
    pub fn next_after(&self, after: Timestamp) -> Option<Timestamp> {
        let (cron, zone) = self.parse().ok()?;
        let next = cron.find_next_occurrence(&whole_second(after, zone)?, false);
        Some(Timestamp(next.ok()?.timestamp().as_millisecond()))
    }

    /// Returns the latest due time that is later than `after` and not later than `now`. With the time that was last
    /// handled as `after`, the times that an outage missed count as one.
    #[must_use]
    pub fn due(&self, after: Timestamp, now: Timestamp) -> Option<Timestamp> {
        let is_due = |from: i64| self.next_after(Timestamp(from)).filter(|at| *at <= now);
        let mut latest = is_due(after.0)?;
        // Bisects with the forward search, so that the result is always one of `next_after`'s times.
        let mut end = now.0;
        let mut probe = latest.0;
        while latest.0 < end {
            match is_due(probe) {
                Some(later) => latest = later,
                None => end = probe,
            }
            probe = latest.0.midpoint(end);
        }
        Some(latest)
    }

    fn parse(&self) -> Result<(Cron, TimeZone), ScheduleError> {
        let refuse = |reason: String| ScheduleError::Syntax {
            cron: self.cron.chars().take(CRON_BYTES_MAX).collect(),
            reason,
        };
        if self.cron.len() > CRON_BYTES_MAX || !self.cron.is_ascii() {
            return Err(refuse(format!(
                "at most {CRON_BYTES_MAX} ASCII characters are allowed"
            )));
        }
        let cron = CronParser::builder()
            .year(Year::Disallowed)
            .sloppy_ranges(true)
            .build()
            .parse(&spelling::respell(&self.cron))
            .map_err(|error| refuse(error.to_string().trim_end_matches('.').to_owned()))?;
        let zone = match self.time_zone.as_str() {
            "" => TimeZone::UTC,
            name => TimeZoneDatabase::bundled()
                .get(name)
                .map_err(|_| ScheduleError::TimeZone(name.to_owned()))?,
        };
        Ok((cron, zone))
    }
}

fn whole_second(at: Timestamp, zone: TimeZone) -> Option<ZonedDateTime> {
    let second = jiff::Timestamp::from_second(at.0.div_euclid(1_000)).ok()?;
    Some(second.to_zoned_datetime(zone))
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.time_zone.as_str() {
            "" => write!(f, "{} (UTC)", self.cron),
            zone => write!(f, "{} ({zone})", self.cron),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Timestamp {
        Timestamp(text.parse::<jiff::Timestamp>().unwrap().as_millisecond())
    }

    /// Returns the times that a leader starts if it checks once in `step_ms` for a day.
    fn runs(cron: &str, from: &str, step_ms: u64) -> Vec<Timestamp> {
        let schedule = Schedule::new(cron, "Europe/Berlin").unwrap();
        let (start, mut runs) = (at(from), Vec::new());
        for step in 0..=86_400_000 / step_ms {
            let last = runs.last().copied().unwrap_or(start);
            runs.extend(schedule.due(last, start.plus_ms(step * step_ms)));
        }
        runs
    }

    #[test]
    fn a_fixed_time_is_due_once_on_the_days_on_which_the_clocks_change() {
        let spring = runs("30 2 * * *", "2027-03-27T12:00:00Z", 600_000);
        assert_eq!(spring, [at("2027-03-28T01:00:00Z")]);
        let autumn = runs("30 2 * * *", "2027-10-30T12:00:00Z", 600_000);
        assert_eq!(autumn, [at("2027-10-31T00:30:00Z")]);
    }

    #[test]
    fn an_interval_keeps_its_length_when_the_clocks_change() {
        for from in ["2027-03-27T12:00:00Z", "2027-10-30T12:00:00Z"] {
            let expected: Vec<_> = (1..=48).map(|n| at(from).plus_ms(n * 1_800_000)).collect();
            assert_eq!(runs("*/30 * * * *", from, 600_000), expected);
        }
    }

    #[test]
    fn missed_times_count_as_the_latest_one() {
        let schedule = Schedule::new("*/5 * * * *", "").unwrap();
        let (last, now) = (at("2026-01-01T00:00:00Z"), at("2027-01-01T10:09:59.9Z"));
        assert_eq!(schedule.due(last, now), Some(at("2027-01-01T10:05:00Z")));
        assert_eq!(schedule.due(at("2027-01-01T10:05:00Z"), now), None);
        assert_eq!(schedule.due(now, last), None);
    }

    #[test]
    fn loose_spellings_of_stored_schedules_keep_their_times() {
        // This is a Thursday.
        let now = at("2027-01-07T12:00:00Z");
        for (cron, expected) in [
            ("0 3,15, * * *", "2027-01-07T15:00:00Z"),
            ("0 3 * * mon,,wed", "2027-01-11T03:00:00Z"),
            ("0 3 * * sat-sun", "2027-01-09T03:00:00Z"),
            ("0 3 * feb friL", "2027-02-26T03:00:00Z"),
            ("0 3 mon * *", "2027-02-01T03:00:00Z"),
            ("0 3 15W5 * *", "2027-01-15T03:00:00Z"),
            ("0 3 * * 5#2L", "2027-01-29T03:00:00Z"),
            ("0 3 * * 1,L", "2027-01-11T03:00:00Z"),
            ("0 3 1 * L", "2027-02-01T03:00:00Z"),
            ("0 3 , * 1", "2027-01-11T03:00:00Z"),
            ("0 3 L * *", "2027-01-31T03:00:00Z"),
            ("@monthly", "2027-02-01T00:00:00Z"),
        ] {
            let schedule = Schedule::new(cron, "").unwrap();
            assert_eq!(schedule.next_after(now), Some(at(expected)), "{cron}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        let error = |cron, zone| Schedule::new(cron, zone).unwrap_err().to_string();
        assert!(error("0 25 * * *", "").contains("is no schedule"));
        assert!(error("0 0 , * * *", "").contains("is no schedule"));
        assert!(error("0 0 * * L", "").contains("is no schedule"));
        assert!(error("daily", "").contains("is no schedule"));
        assert!(error("0 0 30 2 *", "").contains("never due"));
        assert!(error("@daily", "Europe/Bonn").contains("is no time zone"));
    }
}
