//! An instant without a copy: the sources themselves, while no container can write to them.

use super::source::{OpenSource, describe};
use super::{InstantError, SPACE_CHECK_INTERVAL};
use runtime::StartHold;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Keeps writers from starting until it is dropped.
#[derive(Debug)]
pub(crate) struct InPlace {
    pub(super) sources: Vec<OpenSource>,
    pub(super) since: Instant,
    /// Longest time for which services stay stopped; `None` if none was stopped.
    pub(super) limit: Option<Duration>,
    pub(super) _hold: StartHold,
}

impl InPlace {
    /// Returns the time for which services have been stopped.
    pub fn pause(&self) -> Duration {
        self.limit.map_or(Duration::ZERO, |_| self.since.elapsed())
    }

    /// Returns the reason once the limit is reached, or a move or a restore has taken a source away.
    pub(super) async fn ended(&self) -> InstantError {
        loop {
            sleep(SPACE_CHECK_INTERVAL).await;
            if let Some(limit) = self.limit.filter(|limit| self.pause() > *limit) {
                return InstantError::PauseTooLong(describe(&self.sources), limit);
            }
            for open in &self.sources {
                if let Err(error) = open.check_identity() {
                    return InstantError::Io(open.source.to_string(), error);
                }
            }
        }
    }
}
