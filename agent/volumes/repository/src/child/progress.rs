//! The progress of the process's operation.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rustic_core::{ProgressBars, ProgressType, RusticProgress};

use crate::request::{Phase, Progress};

static CURRENT: Mutex<Progress> = Mutex::new(Progress {
    phase: Phase::Opening,
    bytes: 0,
    bytes_total: 0,
});

fn shared() -> MutexGuard<'static, Progress> {
    CURRENT.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn current() -> Progress {
    *shared()
}

pub fn begin(phase: Phase) {
    *shared() = Progress {
        phase,
        ..Progress::default()
    };
}

pub fn show(phase: Phase, bytes: u64, bytes_total: u64) {
    *shared() = Progress {
        phase,
        bytes,
        bytes_total,
    };
}

pub fn set_total(bytes: u64) {
    shared().bytes_total = bytes;
}

pub fn advance(bytes: u64) {
    shared().bytes += bytes;
}

/// Receives the bytes that rustic_core counts.
#[derive(Debug)]
pub struct ByteCounter;

impl ProgressBars for ByteCounter {
    fn progress(&self, kind: ProgressType, _title: &str) -> rustic_core::Progress {
        match kind {
            ProgressType::Bytes => rustic_core::Progress::new(Self),
            ProgressType::Spinner | ProgressType::Counter => rustic_core::Progress::hidden(),
        }
    }
}

impl RusticProgress for ByteCounter {
    fn is_hidden(&self) -> bool {
        false
    }

    fn set_length(&self, bytes: u64) {
        set_total(bytes);
    }

    fn set_title(&self, _title: &str) {}

    fn inc(&self, bytes: u64) {
        advance(bytes);
    }

    fn finish(&self) {}
}
