//! Restarts of tasks while no manager can be reached. Pure: the caller passes the time.
//!
//! A task that ends meanwhile is started again as the same task, by its service's restart policy. The managers see a task that
//! runs on, so its state never moves back. Once a manager can be reached, ended tasks are reported, and the managers replace
//! them.

use api::model::{RestartCondition, RestartPolicy, TaskId, TaskState};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};
use support::Backoff;

/// Time without a manager after which a node restarts tasks by itself. An election and a reconnection take less.
pub const OFFLINE_AFTER: Duration = Duration::from_secs(5);
/// Pauses between restarts. A policy with a delay overrides them.
const BACKOFF: Backoff = Backoff::ms(100, 5_000);
/// Minimum duration of a run that resets the backoff.
const HEALTHY_RUN: Duration = Duration::from_secs(10);
/// Maximum number of restarts of one task that are remembered for its policy's window.
const RESTARTS_MAX: usize = 1_000;

/// Restarts of this node's tasks since the last contact with a manager.
#[derive(Debug, Default)]
pub struct OfflineRestarts {
    tasks: BTreeMap<TaskId, History>,
}

#[derive(Debug, Default)]
struct History {
    /// Times of the restarts, oldest first.
    restarts: VecDeque<Instant>,
    /// Number of successive runs shorter than [`HEALTHY_RUN`].
    short_runs: u32,
    /// Time and state of the last end, until the task is restarted.
    end: Option<(Instant, TaskState)>,
}

impl OfflineRestarts {
    /// Returns true if an ended task must be restarted now. Call it repeatedly, with the state in which the task has ended.
    pub fn is_due(
        &mut self,
        task: TaskId,
        policy: &RestartPolicy,
        end: TaskState,
        now: Instant,
    ) -> bool {
        let history = self.tasks.entry(task).or_default();
        if history.end.is_none() {
            let run = history
                .restarts
                .back()
                .map(|since| now.duration_since(*since));
            let is_short = run.is_some_and(|run| run < HEALTHY_RUN);
            history.short_runs = if is_short { history.short_runs + 1 } else { 0 };
        }
        let (ended_at, _) = *history.end.get_or_insert((now, end));
        let wanted = match policy.condition {
            RestartCondition::None => false,
            RestartCondition::OnFailure => end != TaskState::Complete,
            RestartCondition::Any => true,
        };
        let counted = history.restarts.iter().filter(|restart| {
            policy.window_ms.is_none_or(|window| {
                ended_at.saturating_duration_since(**restart) <= Duration::from_millis(window)
            })
        });
        let has_attempts = policy
            .max_attempts
            .is_none_or(|max| counted.count() < usize::try_from(max).unwrap_or(usize::MAX));
        wanted && has_attempts && now.saturating_duration_since(ended_at) >= history.delay(policy)
    }

    /// Records a restart. Returns the number of restarts of this task.
    pub fn restarted(&mut self, task: TaskId, now: Instant) -> usize {
        let history = self.tasks.entry(task).or_default();
        history.end = None;
        if history.restarts.len() == RESTARTS_MAX {
            history.restarts.pop_front();
        }
        history.restarts.push_back(now);
        history.restarts.len()
    }

    /// Removes the history of all other tasks.
    pub fn retain(&mut self, keep: impl Fn(&TaskId) -> bool) {
        self.tasks.retain(|task, _| keep(task));
    }
}

impl History {
    fn delay(&self, policy: &RestartPolicy) -> Duration {
        Duration::from_millis(policy.delay_ms.unwrap_or(BACKOFF.ms_after(self.short_runs)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TASK: TaskId = TaskId(1);

    /// Returns the times in ms at which a task is restarted that always ends at once. Checks every 50 ms.
    fn restarts(policy: &RestartPolicy, end: TaskState, duration_ms: u64) -> Vec<u64> {
        let (mut offline, start) = (OfflineRestarts::default(), Instant::now());
        let mut restarts = Vec::new();
        for ms in (0..duration_ms).step_by(50) {
            let now = start + Duration::from_millis(ms);
            if offline.is_due(TASK, policy, end, now) {
                offline.restarted(TASK, now);
                restarts.push(ms);
            }
        }
        restarts
    }

    #[test]
    fn repeated_failures_increase_the_backoff() {
        let restarts = restarts(&RestartPolicy::default(), TaskState::Failed, 60_000);
        let gaps: Vec<u64> = restarts.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert_eq!(restarts[0], 100);
        assert!(gaps.windows(2).all(|pair| pair[0] <= pair[1]), "{gaps:?}");
        assert!(*gaps.last().unwrap() >= 5_000, "{gaps:?}");
    }

    #[test]
    fn the_services_restart_policy_applies() {
        let policy = |condition, max_attempts| RestartPolicy {
            condition,
            max_attempts,
            delay_ms: Some(0),
            window_ms: None,
        };
        let count = |condition, max, end| restarts(&policy(condition, max), end, 5_000).len();
        use RestartCondition::{Any, None as Never, OnFailure};
        assert_eq!(count(Never, None, TaskState::Failed), 0);
        assert_eq!(count(OnFailure, None, TaskState::Complete), 0);
        assert_eq!(count(OnFailure, Some(3), TaskState::Failed), 3);
        assert!(count(Any, None, TaskState::Complete) > 50);
    }

    #[test]
    fn restarts_outside_the_window_do_not_count() {
        let policy = RestartPolicy {
            max_attempts: Some(1),
            window_ms: Some(1_000),
            delay_ms: Some(0),
            ..RestartPolicy::default()
        };
        let restarts = |run_ms: u64| {
            let (mut offline, mut now) = (OfflineRestarts::default(), Instant::now());
            let mut count = 0;
            while count < 5 && offline.is_due(TASK, &policy, TaskState::Failed, now) {
                offline.restarted(TASK, now);
                count += 1;
                now += Duration::from_millis(run_ms);
            }
            count
        };
        assert_eq!(restarts(500), 1);
        assert_eq!(restarts(1_500), 5);
    }
}
