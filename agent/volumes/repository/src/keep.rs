//! Decides which snapshots of a series stay.

use std::collections::BTreeSet;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use crate::postgres::Identity;
use crate::request::{Keep, Size, Snapshot};

/// Returns the same value for all times of one hour, day, week, month or year.
type Period = fn(DateTime) -> (i16, i16, i8);

/// Returns the snapshots that no rule keeps. `series` is sorted from old to new.
///
/// Like restic, a rule keeps the newest snapshot in each of the latest periods that have one, and
/// the oldest snapshot while there are fewer such periods than the rule allows.
pub fn expired<'a>(series: &'a [Snapshot], keep: Keep, zone: &TimeZone) -> Vec<&'a Snapshot> {
    if keep == Keep::default() {
        return Vec::new();
    }
    let newest_first = || series.iter().enumerate().rev();
    let last = newest_first().take(keep.last as usize);
    let mut kept: BTreeSet<usize> = last.map(|(index, _)| index).collect();

    let rules: [(u32, Period); 5] = [
        (keep.hourly, |t| (t.year(), t.day_of_year(), t.hour())),
        (keep.daily, |t| (t.year(), t.day_of_year(), 0)),
        (keep.weekly, |t| {
            let date = t.date().iso_week_date();
            (date.year(), 0, date.week())
        }),
        (keep.monthly, |t| (t.year(), 0, t.month())),
        (keep.yearly, |t| (t.year(), 0, 0)),
    ];
    for (count, period_of) in rules {
        let mut periods = BTreeSet::new();
        for (index, snapshot) in newest_first() {
            let time = Timestamp::try_from(snapshot.time).unwrap_or_default();
            let period = period_of(ZonedDateTime::new(time, zone.clone()).datetime());
            if periods.len() < count as usize && (periods.insert(period) || index == 0) {
                kept.insert(index);
            }
        }
    }

    // A volume that has left the series keeps its last backup.
    let mut paths = BTreeSet::new();
    for (index, snapshot) in newest_first() {
        let known = paths.len();
        paths.extend(&snapshot.paths);
        if paths.len() > known {
            kept.insert(index);
        }
    }
    let others = series.iter().enumerate();
    (others.filter(|(index, _)| !kept.contains(index)))
        .map(|(_, snapshot)| snapshot)
        .collect()
}

/// Returns the snapshots that have to stay because `path` now has less than half of their files or
/// bytes: of those that are `held` already, and the previous one.
///
/// Each backup records the result, because in a thinned series a slow decline looks sudden too.
pub fn before_loss<'a>(
    series: &'a [Snapshot],
    held: &BTreeSet<(String, String)>,
    path: &str,
    now: Size,
) -> Vec<&'a Snapshot> {
    let held = (series.iter()).filter(|old| held.contains(&(path.to_owned(), old.id.clone())));
    let previous = (series.iter()).rfind(|old| old.paths.iter().any(|own| own == path));
    let is_larger = |old: &Size| {
        old.bytes > now.bytes.saturating_mul(2) || old.files > now.files.saturating_mul(2)
    };
    let all = held.chain(previous);
    Vec::from_iter(all.filter(|old| old.sizes.get(path).is_some_and(is_larger)))
}

/// Returns true if `path` has the database of an `old` snapshot, with at least half of its data apart from the WAL.
pub fn has_lost_only_wal(old: &Snapshot, path: &str, now: Size, database: Identity) -> bool {
    let (Some(size), Some(before)) = (old.sizes.get(path), old.database(path)) else {
        return false;
    };
    before.system_id == database.system_id
        && size.files / 2 <= now.files
        && size.bytes.saturating_sub(before.wal_bytes) / 2
            <= now.bytes.saturating_sub(database.wal_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Keep = Keep {
        last: 0,
        hourly: 0,
        daily: 0,
        weekly: 0,
        monthly: 0,
        yearly: 0,
    };

    fn series() -> Vec<Snapshot> {
        let times = [
            "2024-06-01T03:00Z",
            "2025-11-30T03:00Z",
            "2025-12-28T03:00Z",
            "2025-12-31T03:00Z",
            "2026-01-01T03:00Z",
            "2026-01-01T23:30Z",
            "2026-01-02T03:00Z",
            "2026-01-02T03:30Z",
        ];
        let snapshot = |(index, time): (usize, &str)| Snapshot {
            id: index.to_string(),
            time: time
                .parse::<Timestamp>()
                .expect("valid")
                .try_into()
                .expect("in range"),
            cluster: String::new(),
            group: String::new(),
            host: String::new(),
            paths: vec!["/volumes/db".to_owned()],
            tags: Vec::new(),
            metadata: [].into(),
            files: 0,
            bytes: 0,
            bytes_added: 0,
            sizes: [].into(),
            logs: [].into(),
        };
        times.into_iter().enumerate().map(snapshot).collect()
    }

    #[test]
    fn a_second_loss_holds_its_own_snapshot_too() {
        let (mut series, path) = (series(), "/volumes/db");
        let size = |bytes| Size { files: 1, bytes };
        series[0].sizes.insert(path.into(), size(100));
        series[7].sizes.insert(path.into(), size(40));
        let held = [(path.to_owned(), "0".to_owned())].into();
        let ids = |bytes| {
            let old = before_loss(&series, &held, path, size(bytes));
            old.iter().map(|it| &*it.id).collect::<String>()
        };
        assert_eq!([ids(60), ids(40), ids(0)], ["", "0", "07"]);
    }

    fn kept(series: &[Snapshot], keep: Keep, zone: &TimeZone) -> String {
        let expired = expired(series, keep, zone);
        let kept = series.iter().filter(|one| !expired.contains(one));
        kept.map(|snapshot| &*snapshot.id).collect()
    }

    #[test]
    fn each_rule_keeps_the_newest_snapshot_of_its_periods() {
        #[rustfmt::skip]
        let cases = [
            (NONE, "01234567"),
            (Keep { last: 2, ..NONE }, "67"),
            (Keep { hourly: 3, ..NONE }, "457"),
            (Keep { daily: 3, ..NONE }, "357"),
            (Keep { weekly: 2, ..NONE }, "27"),
            (Keep { monthly: 3, ..NONE }, "137"),
            (Keep { yearly: 9, ..NONE }, "037"),
            (Keep { last: 2, yearly: 2, ..NONE }, "367"),
        ];
        for (keep, expected) in cases {
            assert_eq!(kept(&series(), keep, &TimeZone::UTC), expected, "{keep:?}");
        }
    }

    #[test]
    fn days_follow_the_time_zone() {
        let zone = TimeZone::get("Europe/Berlin").expect("bundled");
        assert_eq!(kept(&series(), Keep { daily: 2, ..NONE }, &zone), "47");
    }

    #[test]
    fn the_oldest_snapshot_stays_while_a_rule_has_room() {
        let keep = Keep { daily: 7, ..NONE };
        assert_eq!(kept(&series()[4..], keep, &TimeZone::UTC), "457");
    }

    #[test]
    fn the_newest_snapshot_of_each_path_stays() {
        let mut series = series();
        for snapshot in &mut series[..3] {
            snapshot.paths.push("/volumes/files".to_owned());
        }
        let keep = Keep { last: 1, ..NONE };
        assert_eq!(kept(&series, keep, &TimeZone::UTC), "27");
    }
}
