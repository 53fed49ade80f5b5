//! Collects measurements in memory, writes them in batches, and computes points from both places.

use super::file::{COARSE, DISK, FINE, Key, NODE, Ring, SERIES_MAX, Values};
use api::model::Timestamp;
use api::proto::{AgentHistoryRequest, HistoryPoint};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

/// Number of measurements between two writes, which a crash loses at most.
const BATCH: usize = 6;
/// The same for a node without tasks.
const BATCH_IDLE: usize = 90;
/// Maximum number of values that wait in memory while the file can't be written: an hour of 100 services.
pub(super) const UNWRITTEN_MAX: usize = 40_000;
/// Latest time that a request may name, far from any overflow.
const AT_MS_MAX: i64 = 1 << 45;

/// All series of one step.
struct Row {
    ring: Ring,
    step: u32,
    /// Sorted by key.
    series: Vec<(Key, Values)>,
}

/// Sums of the coarse step in progress.
#[derive(Default)]
struct Sums {
    step: u32,
    count: u32,
    series: BTreeMap<Key, Values>,
}

/// The checked times of a request.
pub(super) struct Query {
    first_ms: i64,
    last_ms: i64,
    step_ms: i64,
    /// Time by which this node's clock is ahead of the caller's, in whole fine steps.
    ahead_ms: i64,
}

impl Query {
    /// Returns `None` if a time is out of range.
    pub fn new(request: &AgentHistoryRequest, now: Timestamp) -> Option<Self> {
        let times = [request.first_at, request.last_at, request.now, now.0];
        let is_valid = request.step_s > 0 && times.iter().all(|at| (0..AT_MS_MAX).contains(at));
        is_valid.then(|| Self {
            first_ms: request.first_at,
            last_ms: request.last_at,
            step_ms: i64::from(request.step_s) * 1_000,
            ahead_ms: (now.0 - request.now + FINE.step_ms / 2).div_euclid(FINE.step_ms)
                * FINE.step_ms,
        })
    }

    /// Returns the query for the last `count` periods of one length.
    pub fn last(count: i64, step_ms: i64, now: Timestamp) -> Self {
        Self {
            first_ms: now.0 - count * step_ms,
            last_ms: now.0 - 1,
            step_ms,
            ahead_ms: 0,
        }
    }
}

/// The history: its file, and the measurements that the file lacks.
pub(super) struct Store {
    path: PathBuf,
    /// The oldest first.
    unwritten: VecDeque<Row>,
    sums: Sums,
    /// Number of measurements since the last attempt to write.
    batch: usize,
    has_failed: bool,
    /// A coarse step has the sums of its fine steps, not their means.
    has_counts: bool,
}

impl Store {
    pub fn new(path: PathBuf) -> Self {
        Self {
            path,
            unwritten: VecDeque::new(),
            sums: Sums::default(),
            batch: 0,
            has_failed: false,
            has_counts: false,
        }
    }

    /// Returns a store whose values are counts of events.
    pub fn of_counts(path: PathBuf) -> Self {
        Self {
            has_counts: true,
            ..Self::new(path)
        }
    }

    /// Adds the measurement of the fine step that contains `at_ms`.
    pub fn add(&mut self, at_ms: i64, rates: BTreeMap<Key, Values>) {
        let series: Vec<_> = rates.into_iter().take(SERIES_MAX).collect();
        let is_idle = series.iter().all(|(key, _)| *key <= DISK);
        let batch = if is_idle { BATCH_IDLE } else { BATCH };

        let step = COARSE.step_at(at_ms);
        if self.sums.step != step {
            self.sums = Sums {
                step,
                ..Sums::default()
            };
        }
        self.sums.count += 1;
        for (key, values) in &series {
            *self.sums.series.entry(*key).or_default() += *values;
        }
        // A service counts as 0 while it has no task here. So the sum of the nodes stays right when a task moves.
        let means = self.sums.series.iter().take(SERIES_MAX);
        let count = if self.has_counts { 1 } else { self.sums.count };
        let means = means.map(|(key, sum)| (*key, sum.mean(count)));
        let means = means.collect();
        self.put(COARSE, step, means);
        self.put(FINE, FINE.step_at(at_ms), series);

        self.batch += 1;
        if self.batch >= batch {
            self.flush();
        }
    }

    fn put(&mut self, ring: Ring, step: u32, series: Vec<(Key, Values)>) {
        self.unwritten
            .retain(|row| (row.ring, row.step) != (ring, step));
        self.unwritten.push_back(Row { ring, step, series });
        let mut values: usize = self.unwritten.iter().map(|row| row.series.len()).sum();
        while values > UNWRITTEN_MAX || self.unwritten.len() > 2 * FINE.steps as usize {
            values -= self.unwritten.pop_front().map_or(0, |row| row.series.len());
        }
    }

    /// Writes the measurements, without waiting for the disk. After an error, they stay in memory.
    pub fn flush(&mut self) {
        self.batch = 0;
        let written = self.write();
        if let (Err(error), false) = (&written, self.has_failed) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "can't write the history; its latest part stays in memory");
        }
        self.has_failed = written.is_err();
    }

    fn write(&mut self) -> io::Result<()> {
        if self.unwritten.is_empty() {
            return Ok(());
        }
        // Opened each time, so that the file may be deleted.
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(&self.path)?;
        while let Some(row) = self.unwritten.front() {
            row.ring.write(&file, row.step, &row.series)?;
            self.unwritten.pop_front();
        }
        Ok(())
    }

    /// Calls `visit` with each value within the times of a query, and with the start of its point. Keys up to `key_max` are
    /// needed.
    pub fn read(&self, query: &Query, key_max: Key, mut visit: impl FnMut(i64, Key, Values)) {
        let is_short = query.last_ms - query.first_ms < FINE.step_ms * i64::from(FINE.steps);
        let ring = if is_short { FINE } else { COARSE };
        let last = ring
            .step_at(query.last_ms + query.ahead_ms)
            .min(u32::MAX - ring.steps);
        let first = ring.step_at(query.first_ms + query.ahead_ms);
        let steps = first.max(last.saturating_sub(ring.steps - 1))..=last;

        let mut visit = |step: u32, key, values| {
            let offset_ms = i64::from(step) * ring.step_ms - query.ahead_ms - query.first_ms;
            visit(
                query.first_ms + offset_ms.max(0) / query.step_ms * query.step_ms,
                key,
                values,
            );
        };
        let mut newer = BTreeSet::new();
        for row in self
            .unwritten
            .iter()
            .filter(|row| row.ring == ring && steps.contains(&row.step))
        {
            newer.insert(row.step);
            row.series
                .iter()
                .for_each(|(key, values)| visit(row.step, *key, *values));
        }
        if let Ok(file) = File::open(&self.path) {
            ring.read(&file, key_max, steps, |step, key, values| {
                if !newer.contains(&step) {
                    visit(step, key, values);
                }
            });
        }
    }

    /// Returns the means of a series by the start of their point. Times without a measurement of the series have none.
    pub fn means(&self, key: Key, query: &Query) -> BTreeMap<i64, Values> {
        // The number of measured steps, and the sum of the series. A service counts as 0 while it has no task here.
        let mut sums: BTreeMap<i64, (u32, Option<Values>)> = BTreeMap::new();
        let counted = if key == DISK { DISK } else { NODE };
        self.read(query, key, |at, found, values| {
            if found == counted {
                sums.entry(at).or_default().0 += 1;
            }
            if found == key {
                *sums.entry(at).or_default().1.get_or_insert_default() += values;
            }
        });
        let means = sums.into_iter();
        means
            .filter_map(|(at, (count, sum))| Some((at, sum?.mean(count))))
            .collect()
    }

    /// Returns the use of the node or of a service, the oldest first.
    pub fn points(&self, key: Key, query: &Query) -> Vec<HistoryPoint> {
        let means = self.means(key, query).into_iter();
        means.map(|(at, values)| point(at, values)).collect()
    }
}

fn point(at: i64, values: Values) -> HistoryPoint {
    let [
        milli_cpus,
        memory_bytes,
        received_bytes_per_s,
        sent_bytes_per_s,
    ] = values.0.map(|value| value.round() as u64);
    HistoryPoint {
        at,
        milli_cpus,
        memory_bytes,
        received_bytes_per_s,
        sent_bytes_per_s,
        lacks_memory: values.0[1].is_nan(),
        lacks_network: values.0[2].is_nan(),
    }
}
