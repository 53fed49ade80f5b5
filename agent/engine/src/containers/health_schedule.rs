//! Docker's rules for the health checks of a container: when to check, and what a result means. Pure.

use crate::record::{HealthState, HealthStatus};
use agent::decisions::HealthProbe;
use std::time::Duration;

/// Returns the time until the next check of a container that was started `age` ago.
pub(super) fn delay(probe: &HealthProbe, status: HealthStatus, age: Duration) -> Duration {
    Duration::from_millis(match is_starting(probe, status, age) {
        true => probe.start_interval_ms,
        false => probe.interval_ms,
    })
}

/// Applies the result of a check that began at the container's `age`.
pub(super) fn record(probe: &HealthProbe, state: &mut HealthState, succeeded: bool, age: Duration) {
    if succeeded {
        state.status = HealthStatus::Healthy;
        state.failures = 0;
    } else if !is_starting(probe, state.status, age) {
        state.failures = state.failures.saturating_add(1);
        if state.failures >= probe.retries {
            state.status = HealthStatus::Unhealthy;
        }
    }
}

/// Returns true in the start period, which the first success ends.
fn is_starting(probe: &HealthProbe, status: HealthStatus, age: Duration) -> bool {
    status == HealthStatus::Starting && age < Duration::from_millis(probe.start_period_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which checks run until the container is unhealthy. Those in `successes` succeed.
    fn checks(start_period_ms: u64, successes: &[u64]) -> Vec<u64> {
        let probe = HealthProbe {
            command: vec!["true".into()],
            interval_ms: 30_000,
            timeout_ms: 1_000,
            start_period_ms,
            start_interval_ms: 5_000,
            retries: 2,
            keeps_schedule: true,
        };
        let (mut state, mut age, mut times) = (HealthState::default(), Duration::ZERO, Vec::new());
        while state.status != HealthStatus::Unhealthy {
            age += delay(&probe, state.status, age);
            times.push(age.as_secs());
            record(&probe, &mut state, successes.contains(&age.as_secs()), age);
        }
        times
    }

    #[test]
    fn the_first_check_runs_after_a_whole_interval() {
        assert_eq!(checks(0, &[]), [30, 60]);
    }

    #[test]
    fn a_success_resets_the_failures() {
        assert_eq!(checks(0, &[60]), [30, 60, 90, 120]);
    }

    #[test]
    fn the_start_period_has_its_own_interval_and_ends_with_a_success() {
        assert_eq!(checks(12_000, &[]), [5, 10, 15, 45]);
        assert_eq!(checks(100_000, &[10]), [5, 10, 40, 70]);
    }
}
