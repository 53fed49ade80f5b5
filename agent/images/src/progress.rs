//! Progress reports of loads, pulls and pushes.

use std::io::{self, Read};
use std::sync::Arc;

/// Minimum number of bytes between two reports on an object.
const STEP_BYTES: u64 = 1 << 20;

/// Step that an object is in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// The archive is being read.
    Reading,
    /// The layer is being downloaded and unpacked.
    Downloading,
    /// The layer is in the store.
    Done,
    /// The layer is being compressed for a push.
    Compressing,
    /// The layer is being uploaded.
    Uploading,
    /// The registry has received the layer.
    Uploaded,
    /// The registry had the layer before.
    Present,
    /// The registry has taken the layer from another repository.
    Mounted,
}

/// Progress report on one object.
#[derive(Debug, Clone)]
pub struct Progress {
    /// `archive`, or the short digest of a layer.
    pub object: String,
    /// Current step.
    pub phase: Phase,
    /// Bytes processed in this step.
    pub done_bytes: u64,
    /// Total bytes of this step, if known.
    pub total_bytes: Option<u64>,
}

/// Receives the reports, on several threads. Must not block for long.
pub type ProgressFn = Arc<dyn Fn(Progress) + Send + Sync>;

/// Returns a function that ignores all reports.
pub fn no_progress() -> ProgressFn {
    Arc::new(|_| {})
}

/// Counts the bytes of one object and reports them from time to time.
pub(crate) struct Counter {
    report: ProgressFn,
    progress: Progress,
    reported: u64,
}

impl Counter {
    pub(crate) fn new(
        report: &ProgressFn,
        object: String,
        phase: Phase,
        total_bytes: Option<u64>,
    ) -> Self {
        let progress = Progress {
            object,
            phase,
            done_bytes: 0,
            total_bytes,
        };
        report(progress.clone());
        Self {
            report: report.clone(),
            progress,
            reported: 0,
        }
    }

    pub(crate) fn add(&mut self, n: u64) {
        self.progress.done_bytes += n;
        if self.progress.done_bytes - self.reported >= STEP_BYTES {
            self.reported = self.progress.done_bytes;
            (self.report)(self.progress.clone());
        }
    }
}

/// Reader that counts its bytes.
pub(crate) struct CountingReader<R> {
    pub(crate) inner: R,
    pub(crate) counter: Counter,
}

impl<R: Read> Read for CountingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.inner.read(buffer)?;
        self.counter.add(n as u64);
        Ok(n)
    }
}
