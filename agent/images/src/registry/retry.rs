//! Decides if and when a request is repeated. Pure.

use std::time::{Duration, SystemTime};

use reqwest::StatusCode;

const RETRIES_MAX: u32 = 4;
const FIRST_PAUSE: Duration = Duration::from_millis(200);
/// Longest pause. If the server asks for more, the request fails at once.
const PAUSE_MAX: Duration = Duration::from_secs(120);

/// Returns the pause before the next attempt, or `None` after too many retries.
pub(crate) fn backoff(retries: u32) -> Option<Duration> {
    (retries < RETRIES_MAX).then(|| FIRST_PAUSE * 2_u32.pow(retries))
}

/// Returns the pause after a response, or `None` if the response is final.
pub(super) fn pause(
    status: StatusCode,
    retry_after: Option<&str>,
    retries: u32,
    now: SystemTime,
) -> Option<Duration> {
    let may_pass = status == StatusCode::TOO_MANY_REQUESTS
        || (status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED);
    let own = backoff(retries).filter(|_| may_pass)?;
    let asked = retry_after.and_then(|text| match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text)
            .ok()?
            .duration_since(now)
            .ok(),
    });
    Some(asked.unwrap_or(own)).filter(|pause| *pause <= PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_chooses_the_pause_within_limits() {
        for (status, header, retries, expected_ms) in [
            (429, Some("7"), 0, Some(7_000)),
            (503, Some("Thu, 01 Jan 1970 00:00:30 GMT"), 0, Some(30_000)),
            (503, Some("soon"), 0, Some(200)),
            (500, None, 2, Some(800)),
            (429, Some("21600"), 0, None),
            (429, Some("1"), RETRIES_MAX, None),
            (404, Some("1"), 0, None),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            let found = pause(status, header, retries, SystemTime::UNIX_EPOCH);
            assert_eq!(
                found,
                expected_ms.map(Duration::from_millis),
                "{status} {header:?}"
            );
        }
    }
}
