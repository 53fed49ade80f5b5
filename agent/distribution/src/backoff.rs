//! Pauses between the attempts to pull an image for tasks. Pure.
//!
//! Restarts of tasks would otherwise use up a registry's quota within minutes.

use images::Auth;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};
use support::Backoff;

const BACKOFF: Backoff = Backoff::ms(2_000, 180_000);
/// Time after the end of a pause at which a failure no longer counts.
const MEMORY: Duration = Duration::from_secs(600);
const FAILURES_MAX: usize = 256;

/// Pull for a task. A pull that differs in any field has its own pause.
#[derive(Hash)]
pub(crate) struct Attempt<'a> {
    /// Name of the image in the service.
    pub name: &'a str,
    /// Id of the deployed build, and the time at which a deploy resolved it.
    pub pin: Option<(&'a str, u64)>,
    pub auth: &'a Auth,
}

/// Recent failures of pulls.
#[derive(Default)]
pub(crate) struct PullBackoff {
    /// Keys are hashes, so that no credentials stay in memory.
    failures: BTreeMap<u64, Failure>,
    hasher: RandomState,
}

struct Failure {
    message: String,
    backoff: Backoff,
    until: Instant,
}

impl PullBackoff {
    /// Returns the error of the last attempt if its pause still lasts.
    pub fn paused(&self, attempt: &Attempt<'_>, now: Instant) -> Option<&str> {
        let failure = self.failures.get(&self.hasher.hash_one(attempt))?;
        (now < failure.until).then_some(failure.message.as_str())
    }

    /// Starts a pause, twice as long as the previous one. Attempts that ran at the same time count once.
    pub fn failed(&mut self, attempt: &Attempt<'_>, message: String, now: Instant) {
        self.failures.retain(|_, old| now < old.until + MEMORY);
        let key = self.hasher.hash_one(attempt);
        let mut backoff = match self.failures.get(&key) {
            Some(last) if now < last.until => return,
            Some(last) => last.backoff,
            None => BACKOFF,
        };
        self.failures.remove(&key);
        if self.failures.len() == FAILURES_MAX
            && let Some((&first, _)) = self.failures.iter().min_by_key(|(_, old)| old.until)
        {
            self.failures.remove(&first);
        }
        let failure = Failure {
            message,
            until: now + backoff.advance(),
            backoff,
        };
        self.failures.insert(key, failure);
    }

    pub fn succeeded(&mut self, attempt: &Attempt<'_>) {
        self.failures.remove(&self.hasher.hash_one(attempt));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const APP: Attempt<'static> = Attempt {
        name: "app",
        pin: None,
        auth: &Auth::Anonymous,
    };

    #[test]
    fn pauses_double_up_to_minutes() {
        let (mut backoff, start) = (PullBackoff::default(), Instant::now());
        let mut attempts_s = Vec::new();
        for second in 0..700 {
            let now = start + Duration::from_secs(second);
            if backoff.paused(&APP, now).is_none() {
                attempts_s.push(second);
                // Three replicas.
                (0..3).for_each(|_| backoff.failed(&APP, "refused".to_owned(), now));
            }
        }
        assert_eq!(attempts_s, [0, 2, 6, 14, 30, 62, 126, 254, 434, 614]);
        let later = start + Duration::from_secs(3600);
        backoff.failed(&APP, "refused".to_owned(), later);
        assert_eq!(backoff.paused(&APP, later + Duration::from_secs(2)), None);
    }

    #[test]
    fn other_credentials_builds_and_names_are_not_paused() {
        let (mut backoff, now) = (PullBackoff::default(), Instant::now());
        backoff.failed(&APP, "refused".to_owned(), now);
        assert_eq!(backoff.paused(&APP, now), Some("refused"));
        let (auth, pin) = (&Auth::Bearer("new".to_owned()), Some(("id", 1)));
        for other in [
            Attempt { auth, ..APP },
            Attempt { pin, ..APP },
            Attempt { name: "db", ..APP },
        ] {
            assert_eq!(backoff.paused(&other, now), None);
        }
        backoff.succeeded(&APP);
        assert_eq!(backoff.paused(&APP, now), None);
    }

    #[test]
    fn the_number_of_failures_is_limited() {
        let (mut backoff, now) = (PullBackoff::default(), Instant::now());
        for n in 0..FAILURES_MAX * 2 {
            let name = &n.to_string();
            backoff.failed(&Attempt { name, ..APP }, String::new(), now);
        }
        assert_eq!(backoff.failures.len(), FAILURES_MAX);
    }
}
