//! Reader of containers' logs, including rotated files. It can follow a log while it grows.
//!
//! `line` parses records and joins them to lines, `file` reads one file, and `reader` all files of a log.

mod file;
mod line;
mod reader;

pub use line::{LogLine, Position, Stream};

use crate::client::Runtime;
use crate::error::{Error, IoContext, Result};
use jiff::Timestamp;
use reader::LogReader;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Number of lines that are read ahead of the receiver.
const QUEUE: usize = 64;
/// Interval at which a followed log is checked for new lines.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);

/// Selects lines of a log.
#[derive(Debug, Clone, Default)]
pub struct LogQuery {
    /// Place to continue from; the beginning if `None`.
    pub after: Option<Position>,
    /// Maximum number of lines, counted from the end.
    pub tail: Option<u64>,
    /// Earliest time.
    pub since: Option<Timestamp>,
    /// Time before which lines must have been written.
    pub until: Option<Timestamp>,
    /// Continue with new lines until the container has ended.
    pub follow: bool,
    /// Condition for the text of a line. `tail` counts only the lines that meet it.
    pub filter: Option<LineFilter>,
}

type Condition = dyn Fn(&[u8]) -> bool + Send + Sync;

/// Selects lines by their text.
#[derive(Clone)]
pub struct LineFilter(Arc<Condition>);

impl LineFilter {
    /// Returns a filter of the lines for which `selects` returns true.
    pub fn new(selects: impl Fn(&[u8]) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(selects))
    }
}

impl std::fmt::Debug for LineFilter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LineFilter")
    }
}

impl LogQuery {
    fn selects(&self, line: &LogLine) -> bool {
        let filter = self.filter.as_ref();
        self.selects_time(line) && filter.is_none_or(|filter| filter.0(&line.bytes))
    }

    fn selects_time(&self, line: &LogLine) -> bool {
        self.since.is_none_or(|since| line.at >= since)
            && self.until.is_none_or(|until| line.at < until)
    }
}

impl Runtime {
    /// Reads the log at `path`. The result ends at the end of the log, or, if the query follows the log, when the container
    /// `id` has ended.
    ///
    /// # Errors
    /// When too many logs are being read at the same time.
    pub async fn logs(&self, id: &str, path: PathBuf, query: LogQuery) -> Result<Lines> {
        let (tx, rx) = mpsc::channel(QUEUE);
        let (runtime, id) = (self.clone(), id.to_owned());
        let permit = self.0.log_reader_permits.clone().try_acquire_owned();
        let permit = permit.map_err(|_| Error::Io {
            what: format!("container {id}: too many logs are being read; try again later"),
            source: io::ErrorKind::ResourceBusy.into(),
        })?;
        let what = format!("container {id}: can't start a thread that reads its log");
        // A thread of its own, because followers run for long and would exhaust tokio's pool of blocking threads.
        let reader = std::thread::Builder::new().name("log-reader".into());
        let reading = reader.spawn(move || {
            let _permit = permit;
            let alive = || runtime.running(&id).is_ok_and(|r| r.shim.exists());
            if let Err(error) = read(&path, &query, alive, &tx) {
                // Fails if the receiver was dropped.
                let _ = tx.blocking_send(Err(error));
            }
        });
        // The thread is not joined: it ends when the receiver is dropped.
        reading.context(|| what)?;
        Ok(Lines { rx })
    }
}

/// Passes the complete lines after a position to `each`, until that returns false. Blocks.
///
/// # Errors
/// When a file of the log can't be read.
pub fn read_after(
    path: &Path,
    after: Option<Position>,
    mut each: impl FnMut(LogLine) -> bool,
) -> Result<()> {
    let mut log = LogReader::open(path)?;
    if let Some(after) = after {
        // If rotation has removed the position, the reader stays at the oldest line.
        log.go_to(after)?;
    }
    while log.next()?.is_some_and(&mut each) {}
    Ok(())
}

/// Lines of a log, in order.
#[derive(Debug)]
pub struct Lines {
    rx: mpsc::Receiver<Result<LogLine>>,
}

impl Lines {
    /// Returns the next line, or `None` at the end.
    pub async fn next(&mut self) -> Option<Result<LogLine>> {
        self.rx.recv().await
    }

    /// Returns the underlying channel.
    #[must_use]
    pub fn into_receiver(self) -> mpsc::Receiver<Result<LogLine>> {
        self.rx
    }
}

type Sender = mpsc::Sender<Result<LogLine>>;

fn read(path: &Path, query: &LogQuery, alive: impl Fn() -> bool, tx: &Sender) -> Result<()> {
    // Returns false once the receiver was dropped.
    let send = |line: LogLine| match query.selects(&line) {
        true => tx.blocking_send(Ok(line)).is_ok(),
        false => !tx.is_closed(),
    };
    let mut log = LogReader::open(path)?;
    if let Some(after) = query.after
        && !log.go_to(after)?
        // The missing lines may have met the filter.
        && let missing = LogLine::missing(after)
        && query.selects_time(&missing)
        && tx.blocking_send(Ok(missing)).is_err()
    {
        return Ok(());
    }
    if let Some(tail) = query.tail {
        log = last_lines(log, path, query, tail)?;
    }
    // The log may have grown since its last lines were counted.
    let mut left = query.tail.filter(|_| !query.follow);
    loop {
        // Checked before reading, so that lines written until the container's end are read.
        let ended = !alive();
        let is_newer = log.add_newer_files()?;
        while let Some(line) = log.next()? {
            match &mut left {
                Some(0) if query.selects(&line) => return Ok(()),
                Some(left) if query.selects(&line) => *left -= 1,
                _ => {}
            }
            if !send(line) {
                return Ok(());
            }
        }
        let is_past = query.until.is_some_and(|until| Timestamp::now() >= until);
        if !query.follow || is_past || (ended && !is_newer) {
            break;
        }
        if tx.is_closed() {
            return Ok(());
        }
        if !is_newer {
            std::thread::sleep(FOLLOW_INTERVAL);
        }
    }
    for line in log.incomplete_lines() {
        if !send(line) {
            break;
        }
    }
    Ok(())
}

/// Reads a log to its end, and returns a reader of its last selected lines. Keeps no lines in memory.
fn last_lines(mut log: LogReader, path: &Path, query: &LogQuery, tail: u64) -> Result<LogReader> {
    let mut starts: VecDeque<Position> = VecDeque::new();
    loop {
        let start = log.position();
        let Some(line) = log.next()? else { break };
        if tail > 0 && query.selects(&line) {
            starts.push_back(start);
            if starts.len() as u64 > tail {
                starts.pop_front();
            }
        }
    }
    if let Some(first) = starts.front() {
        log = LogReader::open(path)?;
        // If rotation has removed the place meanwhile, the reader stays at the oldest line, which is a later one.
        log.go_to(*first)?;
    }
    Ok(log)
}

#[cfg(test)]
mod tests;
