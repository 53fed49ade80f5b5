//! An instant without a copy: the sources themselves, while no container can write to them.

use super::InstantError;
use super::source::{OpenSource, describe};
use runtime::StartHold;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps writers from starting until it is dropped.
#[derive(Debug)]
pub(crate) struct InPlace {
    pub(super) sources: Vec<OpenSource>,
    pub(super) since: Instant,
    /// Longest time for which services stay stopped; `None` if none was stopped.
    pub(super) limit: Option<Duration>,
    pub(super) hold: StartHold,
    pub(super) too_slow: TooSlow,
}

/// Uploads that have reached their limit. A retry would only stop the services for as long again.
#[derive(Debug, Clone, Default)]
pub(super) struct TooSlow(Arc<Mutex<Vec<(String, Duration, Instant)>>>);

impl TooSlow {
    /// Less than a day, so that a daily backup tries again.
    const KEPT: Duration = Duration::from_hours(23);

    /// Fails if an upload of these sources has lately needed more than `limit`.
    pub fn check(&self, title: String, limit: Duration) -> Result<(), InstantError> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(_, _, at)| at.elapsed() < Self::KEPT);
        match all.iter().any(|it| it.0 == title && it.1 >= limit) {
            true => Err(InstantError::PauseTooLong(title, limit)),
            false => Ok(()),
        }
    }

    fn note(&self, title: String, limit: Duration) -> InstantError {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.push((title.clone(), limit, Instant::now()));
        InstantError::PauseTooLong(title, limit)
    }
}

impl InPlace {
    /// Returns the time for which services have been stopped.
    pub fn pause(&self) -> Duration {
        self.limit.map_or(Duration::ZERO, |_| self.since.elapsed())
    }

    /// Returns the reason once the limit is reached, a container starts that wasn't stopped for it, or a move or a restore
    /// has taken a source away.
    pub(super) async fn ended(&self) -> InstantError {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Some(limit) = self.limit.filter(|limit| self.pause() > *limit) {
                return self.too_slow.note(describe(&self.sources), limit);
            }
            if self.limit.is_none() && self.hold.is_awaited() {
                return InstantError::Started(describe(&self.sources));
            }
            for open in &self.sources {
                if let Err(error) = open.check_identity() {
                    return InstantError::Io(open.source.to_string(), error);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_that_was_too_slow_is_repeated_only_with_a_higher_limit() {
        let (too_slow, limit) = (TooSlow::default(), Duration::from_mins(10));
        too_slow.note("db".into(), limit);
        assert!(too_slow.check("db".into(), limit).is_err());
        assert!(too_slow.check("db".into(), limit * 2).is_ok());
        assert!(too_slow.check("other".into(), limit).is_ok());
    }
}
