//! Decides if and when a request is repeated.

use std::time::{Duration, SystemTime};
use support::Backoff;

use reqwest::StatusCode;

use crate::error::{Error, Result};

const RETRIES_MAX: u32 = 4;
const BACKOFF: Backoff = Backoff::ms(200, 120_000);
/// Longest pause. If the server asks for more, the request fails at once.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// Result of one attempt.
pub(crate) type Attempt<T> = Result<T, Failure>;

/// Failed attempt.
pub(crate) struct Failure {
    pub error: Box<Error>,
    pub retry: Retry,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self {
            error: Box::new(error),
            retry: Retry::Never,
        }
    }
}

/// Time of the next attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Retry {
    Never,
    /// After a pause that doubles with each attempt.
    Backoff,
    /// After the pause that the server has asked for.
    After(Duration),
}

impl Retry {
    /// Returns the retry after a response. `has_quota` is true for requests that registries count over hours.
    pub(super) fn of(
        status: StatusCode,
        retry_after: Option<&str>,
        has_quota: bool,
        now: SystemTime,
    ) -> Self {
        let own = match status {
            StatusCode::TOO_MANY_REQUESTS if has_quota => Self::Never,
            StatusCode::TOO_MANY_REQUESTS => Self::Backoff,
            _ if status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED => Self::Backoff,
            _ => return Self::Never,
        };
        let asked = retry_after.and_then(|text| match text.parse() {
            Ok(seconds) => Some(Duration::from_secs(seconds)),
            Err(_) => httpdate::parse_http_date(text)
                .ok()?
                .duration_since(now)
                .ok(),
        });
        asked.map_or(own, Self::After)
    }

    fn pause(self, retries: u32) -> Option<Duration> {
        let own = backoff(retries)?;
        match self {
            Self::Never => None,
            Self::Backoff => Some(own),
            Self::After(asked) => (asked <= PAUSE_MAX).then_some(asked),
        }
    }
}

/// Returns the pause before the next attempt, or `None` after too many retries.
pub(crate) fn backoff(retries: u32) -> Option<Duration> {
    (retries < RETRIES_MAX).then(|| Duration::from_millis(BACKOFF.ms_after(retries)))
}

/// Repeats an attempt until it succeeds or its failure is final.
pub(crate) async fn retrying<T, F>(attempt: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Attempt<T>>,
{
    let mut retries = 0;
    loop {
        let Failure { error, retry } = match attempt().await {
            Ok(done) => return Ok(done),
            Err(failure) => failure,
        };
        let Some(pause) = retry.pause(retries) else {
            return Err(*error);
        };
        tracing::info!(%error, ?pause, "repeating a request");
        tokio::time::sleep(pause).await;
        retries += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_chooses_the_pause_within_limits() {
        let date = Some("Thu, 01 Jan 1970 00:00:30 GMT");
        for (status, header, has_quota, retries, expected_ms) in [
            (429, Some("7"), true, 0, Some(7_000)),
            (429, None, true, 0, None),
            (429, None, false, 0, Some(200)),
            (503, date, true, 0, Some(30_000)),
            (503, Some("soon"), true, 0, Some(200)),
            (500, None, false, 2, Some(800)),
            (429, Some("21600"), false, 0, None),
            (429, Some("1"), false, RETRIES_MAX, None),
            (404, Some("1"), false, 0, None),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            let retry = Retry::of(status, header, has_quota, SystemTime::UNIX_EPOCH);
            assert_eq!(
                retry.pause(retries),
                expected_ms.map(Duration::from_millis),
                "{status} {header:?}"
            );
        }
    }
}
