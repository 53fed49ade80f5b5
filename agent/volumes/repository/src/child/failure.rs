//! The first failure of the process. After it, nothing more is written.
//!
//! rustic_core logs a warning where it skips a file, so its warnings count as failures.

use std::io;
use std::os::fd::AsFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustic_core::RusticError;

use crate::error::{Error, ErrorKind, Result, damaged};

static FIRST: OnceLock<Error> = OnceLock::new();
static WARNINGS_FAIL: AtomicBool = AtomicBool::new(true);

/// Records a failure, and returns the first one.
pub fn record(error: Error) -> Error {
    FIRST.get_or_init(|| error).clone()
}

/// Records a failure that has to pass through rustic_core.
pub fn for_rustic(error: Error) -> Box<RusticError> {
    RusticError::new(rustic_core::ErrorKind::Backend, record(error).message)
}

/// Fails after a failure, and as soon as the parent has closed the input.
pub fn check() -> Result<()> {
    let stdin = io::stdin();
    let mut input = [PollFd::new(stdin.as_fd(), PollFlags::empty())];
    if poll(&mut input, PollTimeout::ZERO) == Ok(1) {
        record(ErrorKind::Crashed.error("the operation was cancelled"));
    }
    FIRST.get().cloned().map_or(Ok(()), Err)
}

/// Runs `work`, and ignores the warnings that rustic_core logs meanwhile.
pub fn tolerate_warnings<T>(work: impl FnOnce() -> T) -> T {
    WARNINGS_FAIL.store(false, Ordering::SeqCst);
    let result = work();
    WARNINGS_FAIL.store(true, Ordering::SeqCst);
    result
}

pub fn catch_warnings_and_panics() {
    log::set_logger(&Warnings).expect("the process has no other logger");
    log::set_max_level(log::LevelFilter::Warn);
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.to_string().replace('\n', " ");
        record(ErrorKind::Crashed.error(format!("the repository's process {text}")));
    }));
}

struct Warnings;

impl log::Log for Warnings {
    fn enabled(&self, metadata: &log::Metadata<'_>) -> bool {
        metadata.target().starts_with("rustic_core")
    }

    fn log(&self, warning: &log::Record<'_>) {
        let text = warning.args().to_string();
        // A clock that is set back does no harm.
        if self.enabled(warning.metadata())
            && !text.starts_with("couldn't get elapsed time")
            && WARNINGS_FAIL.load(Ordering::SeqCst)
        {
            record(damaged(text));
        }
    }

    fn flush(&self) {}
}
