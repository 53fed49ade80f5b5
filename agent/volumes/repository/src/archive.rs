//! The layout of a database's archive, and the parts of it that are needed. Pure.
//!
//! ```text
//! wal/ARCHIVE/SPAN     a piece: the log of a few seconds, compressed and encrypted together with its name
//! wal/ARCHIVE/SPAN     a correction, if the span is at the last position: the archive has ended, because its clock was set back
//! snapshot /wal/SPAN   a fold: the log of many pieces as one file, which restic can read
//! snapshot of files    a base, if its metadata has a `Base`
//! ```
//!
//! A listing shows each gap, because the name of a span has its range. Spans may overlap. Times are milliseconds since the epoch.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::request::Snapshot;

pub(crate) const FOLDER: &str = "wal";
/// An identity has the digits of the volume's line, and 16 random ones.
const ID_DIGITS: usize = 48;

/// Returns true for the identity of an archive.
pub fn is_id(text: &str) -> bool {
    text.len() == ID_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A range of an archive's log. An empty one shows that the database was idle.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub archive: String,
    pub start: u64,
    pub end: u64,
    /// All commits that were confirmed before this time precede `end`. 0 if unknown.
    pub until: i64,
    /// [`crate::postgres::Log::tail`] at `end`.
    pub tail: u32,
    /// Id of the snapshot, for a fold.
    pub fold: Option<String>,
}

impl Span {
    /// Returns the mark that ends an archive whose clock was set back to `now`.
    pub fn correction(archive: &str, now: i64) -> Self {
        Self {
            archive: archive.into(),
            start: u64::MAX,
            end: u64::MAX,
            until: now,
            ..Self::default()
        }
    }

    pub(crate) fn is_correction(&self) -> bool {
        self.start == u64::MAX
    }

    pub(crate) fn name(&self) -> String {
        let Self {
            archive,
            start,
            end,
            until,
            tail,
            ..
        } = self;
        format!("{archive}{start:016x}{end:016x}{until:016x}{tail:08x}")
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (archive, rest) = name.split_at_checked(ID_DIGITS)?;
        let field =
            |at: usize, digits: usize| u64::from_str_radix(rest.get(at..at + digits)?, 16).ok();
        let span = Self {
            archive: archive.into(),
            start: field(0, 16)?,
            end: field(16, 16)?,
            until: field(32, 16)?.try_into().ok()?,
            tail: field(48, 8)? as u32,
            fold: None,
        };
        (is_id(archive) && span.start <= span.end && span.name() == name).then_some(span)
    }

    pub(crate) fn piece_path(&self) -> String {
        format!("{FOLDER}/{}/{}", self.archive, self.name())
    }

    pub(crate) fn fold_path(&self) -> String {
        format!("/{FOLDER}/{}", self.name())
    }
}

/// The database in a folder of a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Base {
    pub archive: String,
    /// Path of the data folder in the volume.
    pub folder: PathBuf,
    /// Position of its last checkpoint, from which a restore reads the archive.
    pub position: u64,
    /// Length of the window. That of a volume's newest base applies to all of its archives.
    pub window_ms: u64,
    /// Ids and names of the images that may replay the log.
    pub images: Vec<String>,
    /// The server's `shared_preload_libraries`, if one of them writes its own kind of log records.
    #[serde(default)]
    pub preload: String,
}

impl Base {
    /// Returns the key in the metadata for a path of the snapshot.
    pub fn key(path: &str) -> String {
        format!("base:{path}")
    }
}

impl Snapshot {
    pub fn base(&self, path: &str) -> Option<Base> {
        serde_json::from_str(self.metadata.get(&Base::key(path))?).ok()
    }

    pub fn is_base(&self) -> bool {
        self.paths.iter().any(|path| self.base(path).is_some())
    }

    /// Returns the time in milliseconds since the epoch.
    pub fn at(&self) -> i64 {
        jiff::Timestamp::try_from(self.time)
            .unwrap_or_default()
            .as_millisecond()
    }
}

/// The log that follows a base.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    pub archive: String,
    /// The log has no gap up to this time.
    pub until: i64,
    /// End of the archive.
    pub last: i64,
    /// The log has no gap at all.
    pub is_whole: bool,
}

/// A time whose log stays beyond the window.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Pin {
    /// Id of its base.
    pub snapshot: String,
    pub at: i64,
}

/// Returns the spans that follow a position without a gap. `spans` are those of one archive, in the order of a [`Catalog`].
pub(crate) fn run<'a>(
    spans: impl IntoIterator<Item = &'a Span>,
    mut position: u64,
) -> Vec<&'a Span> {
    let follows = |span: &&Span| {
        let follows = (span.start..=span.end).contains(&position);
        if follows {
            position = span.end;
        }
        follows
    };
    spans.into_iter().filter(follows).collect()
}

/// All archives of a repository.
pub(crate) struct Catalog {
    pub snapshots: Vec<Snapshot>,
    pub spans: Vec<Span>,
}

impl Catalog {
    pub fn new(mut snapshots: Vec<Snapshot>, mut spans: Vec<Span>) -> Self {
        spans.extend(snapshots.iter().filter_map(|snapshot| {
            let span = Span::parse(
                snapshot
                    .paths
                    .first()?
                    .strip_prefix(&format!("/{FOLDER}/"))?,
            )?;
            Some(Span {
                fold: Some(snapshot.id.clone()),
                ..span
            })
        }));
        spans.sort_by_key(|span| (span.start, span.start != span.end, Reverse(span.end)));
        snapshots.sort_by(|a, b| (a.time, &a.id).cmp(&(b.time, &b.id)));
        Self { snapshots, spans }
    }

    pub fn spans_of<'a>(&'a self, archive: &'a str) -> impl Iterator<Item = &'a Span> {
        self.spans
            .iter()
            .filter(move |span| span.archive == archive && !span.is_correction())
    }

    /// Returns the time to which the database's clock was set back after a base. The later times in its archive are wrong.
    pub fn clock_correction(&self, snapshot: &Snapshot, base: &Base) -> Option<i64> {
        let own = self
            .spans
            .iter()
            .filter(|span| span.archive == base.archive && span.is_correction());
        // A time before the base comes from a clock that has been reset.
        own.map(|span| span.until)
            .filter(|at| *at > snapshot.at())
            .min()
    }

    /// Returns one cluster's bases of a volume, the oldest first.
    pub fn bases(&self, cluster: &str, path: &str) -> Vec<(&Snapshot, Base)> {
        let own = self
            .snapshots
            .iter()
            .filter(|snapshot| snapshot.cluster == cluster);
        own.filter_map(|snapshot| Some((snapshot, snapshot.base(path)?)))
            .collect()
    }

    pub fn reach(&self, snapshot: &Snapshot, base: &Base) -> Reach {
        let all = || self.spans_of(&base.archive);
        let run = run(all(), base.position);
        let end = run.last().map_or(base.position, |span| span.end);
        let limit = self.clock_correction(snapshot, base).unwrap_or(i64::MAX);
        Reach {
            archive: base.archive.clone(),
            until: run
                .iter()
                .map(|span| span.until.min(limit))
                .fold(snapshot.at(), i64::max),
            last: all()
                .map(|span| span.until.min(limit))
                .fold(snapshot.at(), i64::max),
            is_whole: all().all(|span| span.end <= end),
        }
    }

    /// Returns the bases that a volume's window and pins need, and the spans that they don't.
    pub fn expire(
        &self,
        (cluster, path): (&str, &str),
        pins: &[Pin],
        now: i64,
    ) -> (BTreeSet<String>, Vec<&Span>) {
        let bases = self.bases(cluster, path);
        let start = now.saturating_sub_unsigned(bases.last().map_or(0, |(_, base)| base.window_ms));
        // The log of an idle or stopped database may end before the window, and still have its present data.
        let is_own = |snapshot: &&Snapshot| {
            snapshot.cluster == cluster && snapshot.paths.iter().any(|own| own == path)
        };
        let newest = self
            .snapshots
            .iter()
            .rfind(is_own)
            .map(|snapshot| &snapshot.id);
        let (mut needed, mut ranges) = (BTreeSet::new(), Vec::new());
        for (index, (snapshot, base)) in bases.iter().enumerate() {
            let mut later = bases[index + 1..].iter();
            let is_replaced =
                later.any(|(next, of)| of.archive == base.archive && next.at() <= start);
            let is_in_window = !is_replaced
                && (Some(&snapshot.id) == newest || self.reach(snapshot, base).until >= start);
            let pinned = pins
                .iter()
                .filter(|pin| pin.snapshot == snapshot.id)
                .map(|pin| pin.at);
            if let Some(until) = pinned.chain(is_in_window.then_some(i64::MAX)).max() {
                let last = self
                    .spans_of(&base.archive)
                    .find(|span| span.until >= until);
                ranges.push((
                    &base.archive,
                    base.position,
                    last.map_or(u64::MAX, |span| span.end),
                ));
                needed.insert(snapshot.id.clone());
            }
        }
        let is_expired = |span: &&Span| {
            !span.is_correction()
                && bases.iter().any(|(_, base)| base.archive == span.archive)
                && !ranges.iter().any(|(of, start, end)| {
                    **of == span.archive && span.end >= *start && span.start <= *end
                })
        };
        (needed, self.spans.iter().filter(is_expired).collect())
    }

    /// Returns the spans that follow no base. An archive that has grown since `recent` may be about to get its first one.
    pub fn orphans(&self, recent: i64) -> Vec<&Span> {
        let bases = self
            .snapshots
            .iter()
            .flat_map(|snapshot| snapshot.paths.iter().filter_map(|path| snapshot.base(path)));
        let bases = Vec::from_iter(bases);
        let growing = BTreeSet::from_iter(
            self.spans
                .iter()
                .filter(|span| span.until >= recent)
                .map(|span| &span.archive),
        );
        let is_orphan = |span: &&Span| {
            let first = bases
                .iter()
                .filter(|base| base.archive == span.archive)
                .map(|base| base.position)
                .min();
            first.map_or(!growing.contains(&span.archive), |first| span.end < first)
        };
        self.spans.iter().filter(is_orphan).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    /// Returns a catalog in which positions equal times, with a piece for each of these tens and a window of 30.
    fn catalog(bases: &[u64], tens: impl IntoIterator<Item = u64>) -> Catalog {
        let archive = "a".repeat(ID_DIGITS);
        let snapshot = |at: &u64| {
            let base = Base {
                archive: archive.clone(),
                position: *at,
                window_ms: 30,
                ..Base::default()
            };
            Snapshot {
                id: at.to_string(),
                time: UNIX_EPOCH + Duration::from_millis(*at),
                cluster: "c".into(),
                group: String::new(),
                host: String::new(),
                paths: vec!["/db".into()],
                tags: Vec::new(),
                metadata: [(Base::key("/db"), serde_json::to_string(&base).unwrap())].into(),
                files: 0,
                bytes: 0,
                bytes_added: 0,
                sizes: [].into(),
                logs: [].into(),
            }
        };
        let piece = |ten: u64| {
            let (start, end) = (ten * 10, ten * 10 + 10);
            let span = Span {
                archive: archive.clone(),
                start,
                end,
                until: end.cast_signed(),
                ..Span::default()
            };
            Span::parse(&span.name()).unwrap()
        };
        Catalog::new(
            bases.iter().map(snapshot).collect(),
            tens.into_iter().map(piece).collect(),
        )
    }

    fn starts(spans: Vec<&Span>) -> Vec<u64> {
        spans.iter().map(|span| span.start).collect()
    }

    #[test]
    fn a_base_reaches_up_to_the_next_gap() {
        let catalog = catalog(&[5, 25, 35, 55], [0, 1, 3, 4]);
        let reaches = catalog
            .bases("c", "/db")
            .into_iter()
            .map(|(snapshot, base)| catalog.reach(snapshot, &base));
        let found = Vec::from_iter(reaches.map(|reach| (reach.until, reach.last, reach.is_whole)));
        assert_eq!(
            found,
            [
                (20, 50, false),
                (25, 50, false),
                (50, 50, true),
                (55, 55, true)
            ]
        );
    }

    #[test]
    fn the_last_base_before_the_window_stays_and_so_does_a_pinned_time() {
        let catalog = catalog(&[5, 35, 65, 95], 0..10);
        let expire = |cluster, pins: &[Pin], now| {
            let (needed, expired) = catalog.expire((cluster, "/db"), pins, now);
            (Vec::from_iter(needed).join(" "), starts(expired))
        };
        assert_eq!(expire("c", &[], 94), ("35 65 95".into(), vec![0, 10, 20]));
        let pins = [Pin {
            snapshot: "5".into(),
            at: 12,
        }];
        assert_eq!(
            expire("c", &pins, 100),
            ("5 65 95".into(), vec![30, 40, 50])
        );
        assert_eq!(expire("c", &[], 999).0, "95");
        assert_eq!(expire("other", &[], 131), (String::new(), Vec::new()));
        // A backup without `point_in_time` has followed.
        let mut ended = self::catalog(&[5, 95], 0..9);
        ended.snapshots[1].metadata.clear();
        assert_eq!(ended.expire(("c", "/db"), &[], 121).1.len(), 9);
    }

    #[test]
    fn a_log_without_a_base_goes_once_it_has_stopped_growing() {
        assert_eq!(starts(catalog(&[15], 0..3).orphans(0)), [0]);
        assert_eq!(starts(catalog(&[], 0..3).orphans(30)), [0; 0]);
        assert_eq!(starts(catalog(&[], 0..3).orphans(31)), [0, 10, 20]);
    }
}
