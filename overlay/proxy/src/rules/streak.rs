//! Decides if the requests of a route keep failing.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;

const FAILURES_MIN: u32 = 3;
/// Time after which a failure counts no more. The requests that succeed may go to other nodes.
const AGE_MAX: Duration = Duration::from_secs(600);

/// The way in which back ends fail a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Symptom {
    /// No back end accepts a connection.
    NoConnection,
    /// The response is missing, late or invalid.
    NoResponse,
    /// The response has a status from 500 on.
    ServerError,
    /// A proxy that isn't trusted passes requests for HTTPS on in plain HTTP, and gets a redirect to HTTPS.
    PlainRelay,
    /// The response redirects to the URL of its request.
    SelfRedirect,
}

/// Failed requests without a successful one between them.
#[derive(Debug, Clone, Copy)]
pub struct Streak {
    first: Instant,
    last: Instant,
    failures: u32,
    symptom: Symptom,
}

impl Streak {
    /// Returns the streak after a request that began at `start` and has failed `now`.
    pub fn after(earlier: Option<Self>, symptom: Symptom, start: Instant, now: Instant) -> Self {
        let earlier = earlier.filter(|earlier| !earlier.has_expired(now));
        Self {
            first: earlier.map_or(start, |earlier| earlier.first),
            last: now,
            failures: earlier.map_or(1, |earlier| earlier.failures.saturating_add(1)),
            symptom,
        }
    }

    /// Returns the latest symptom if the requests keep failing, for at least `span_min`.
    pub fn verdict(&self, span_min: Duration, now: Instant) -> Option<Symptom> {
        // One request tries to connect many times.
        let is_repeated = self.failures >= FAILURES_MIN || self.symptom == Symptom::NoConnection;
        (is_repeated && self.last - self.first >= span_min && !self.has_expired(now))
            .then_some(self.symptom)
    }

    /// Failed connections don't expire, because the proxy can repeat them without a request.
    fn has_expired(&self, now: Instant) -> bool {
        self.symptom != Symptom::NoConnection && now - self.last > AGE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Symptom::{NoConnection, NoResponse, ServerError};

    #[test]
    fn failures_count_if_they_repeat_last_and_are_recent() {
        let zero = Instant::now();
        let at = |second| zero + Duration::from_secs(second);
        // Seconds of the start and the end of each request, and of the verdict.
        for (symptom, requests, now, is_failing) in [
            (ServerError, &[(0, 0), (5, 5), (10, 10)][..], 10, true),
            (ServerError, &[(0, 0), (5, 5), (10, 10)], 700, false),
            (ServerError, &[(0, 0), (1, 1), (2, 2), (3, 3)], 60, false),
            (ServerError, &[(0, 0), (5, 5), (700, 700)], 700, false),
            (NoResponse, &[(0, 60), (0, 60)], 60, false),
            (NoConnection, &[(0, 5)], 60, false),
            (NoConnection, &[(0, 30)], 9_000, true),
        ] {
            let add =
                |streak, &(start, end)| Some(Streak::after(streak, symptom, at(start), at(end)));
            let verdict = requests
                .iter()
                .fold(None, add)
                .unwrap()
                .verdict(Duration::from_secs(10), at(now));
            assert_eq!(
                verdict,
                is_failing.then_some(symptom),
                "{requests:?} at {now}"
            );
        }
    }
}
