//! Visitors who use a site during a release.

use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use crate::site::Site;

const READ_INTERVAL: Duration = Duration::from_millis(500);
const WRITE_INTERVAL: Duration = Duration::from_secs(2);

/// Time for which the old version has visitors before the release.
const LEAD: Duration = Duration::from_secs(2);

/// The result of an action, and the visitors' records of that time.
pub struct Visited<T> {
    pub result: T,
    pub reads: Reads,
    /// Rows that the site has acknowledged.
    pub rows: Vec<u64>,
}

/// The requests for the home page.
pub struct Reads {
    /// Longest time in which no visitor received it with status 200.
    pub downtime: Duration,
    /// Number of requests with another result.
    pub failed: usize,
}

/// Runs `action` while visitors read the home page and add rows.
pub fn during<T>(site: Site<'_>, action: impl FnOnce() -> T) -> Visited<T> {
    thread::scope(|scope| {
        let (keep_reading, reading) = mpsc::channel();
        let (keep_writing, writing) = mpsc::channel();
        let readers = scope.spawn(move || read(site, &reading));
        let writer = scope.spawn(move || write(site, &writing));
        thread::sleep(LEAD);
        let result = action();
        drop(keep_reading);
        drop(keep_writing);
        Visited {
            result,
            reads: readers.join().expect("the readers don't panic"),
            rows: writer.join().expect("the writer doesn't panic"),
        }
    })
}

/// Requests the home page until the channel closes. No request waits for an earlier one.
fn read(site: Site<'_>, running: &Receiver<()>) -> Reads {
    let mut failed = 0;
    let mut times = vec![Instant::now()];
    thread::scope(|scope| {
        let mut requests = Vec::new();
        while running.recv_timeout(READ_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            requests.push(scope.spawn(|| time_of_success(site)));
        }
        times.push(Instant::now());
        for request in requests {
            match request.join().expect("a request doesn't panic") {
                Some(time) => times.push(time),
                None => failed += 1,
            }
        }
    });
    times.sort();
    let longest = times.windows(2).map(|pair| pair[1] - pair[0]).max();
    Reads {
        downtime: longest.unwrap_or_default().saturating_sub(READ_INTERVAL),
        failed,
    }
}

fn time_of_success(site: Site<'_>) -> Option<Instant> {
    (site.home_page().ok()?.status == 200).then(Instant::now)
}

/// Adds rows until the channel closes, and returns the acknowledged ones.
fn write(site: Site<'_>, running: &Receiver<()>) -> Vec<u64> {
    let mut rows = Vec::new();
    while running.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        if let Ok(Some(row)) = site.add_row() {
            rows.push(row);
        }
    }
    rows
}
