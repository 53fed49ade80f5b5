//! Restart policies of single containers, with Docker's rules. Pure.

use serde::{Deserialize, Serialize};
use std::time::Duration;

const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_secs(60);
/// Length of a run after which the backoff starts anew.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// Condition for starting a container again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartPolicy {
    #[default]
    No,
    /// After each exit, and after a reboot even if the user had stopped it.
    Always,
    UnlessStopped,
    /// After an exit code other than 0, at most this often; 0 for no limit.
    OnFailure(u32),
}

impl RestartPolicy {
    /// Returns true if a container that has ended by itself starts again.
    pub(crate) fn restarts(self, exit_code: i32, restarts: u32) -> bool {
        match self {
            Self::No => false,
            Self::Always | Self::UnlessStopped => true,
            Self::OnFailure(limit) => exit_code != 0 && (limit == 0 || restarts < limit),
        }
    }
}

/// Returns the delay of a restart, from the previous delay and the length of the last run.
pub(crate) fn backoff(previous: Duration, ran_for: Duration) -> Duration {
    match ran_for >= STABLE_AFTER {
        true => DELAY_MIN,
        false => (previous * 2).clamp(DELAY_MIN, DELAY_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn on_failure_ends_with_success_or_at_its_limit() {
        let policy = RestartPolicy::OnFailure(2);
        assert_eq!(
            [(1, 1), (1, 2), (0, 0)].map(|(code, count)| policy.restarts(code, count)),
            [true, false, false]
        );
        assert!(RestartPolicy::OnFailure(0).restarts(1, 1000));
    }

    #[test]
    fn the_delay_doubles_up_to_a_limit_and_starts_anew_after_a_long_run() {
        let short = Duration::ZERO;
        assert_eq!(
            [short, DELAY_MIN, DELAY_MAX].map(|delay| backoff(delay, short)),
            [DELAY_MIN, DELAY_MIN * 2, DELAY_MAX]
        );
        assert_eq!(backoff(DELAY_MAX, STABLE_AFTER), DELAY_MIN);
    }
}
