//! Collects the statuses of starts for longer while many nodes start containers, since each commit updates all nodes. Pure.

use api::model::{NodeId, TaskId, TaskState, TaskStatus};
use api::state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Number of busy nodes that causes no delay.
const NODES_FREE: usize = 5;
const DELAY_PER_NODE: Duration = Duration::from_millis(40);
const DELAY_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Burst {
    /// Tasks whose containers are being created.
    starts: BTreeMap<NodeId, BTreeSet<TaskId>>,
    /// The batch has a status that is no step of a start.
    is_urgent: bool,
}

/// A task that has a process and is still starting waits for its health check.
fn is_under_way(status: &TaskStatus) -> bool {
    status.state == TaskState::Starting && status.pid.is_none()
}

impl Burst {
    /// Drops the starts that have ended without a report. The previous batch is committed.
    pub fn begin_batch(&mut self, state: &State) {
        self.is_urgent = false;
        self.starts.retain(|_, ids| {
            ids.retain(|id| {
                state.tasks().get(id).is_some_and(|task| {
                    is_under_way(&task.status) && task.desired <= TaskState::Running
                })
            });
            !ids.is_empty()
        });
    }

    pub fn add(&mut self, state: &State, node: NodeId, statuses: &[(TaskId, TaskStatus)]) {
        let starts = self.starts.entry(node).or_default();
        for (id, status) in statuses {
            let has_run = state
                .tasks()
                .get(id)
                .is_some_and(|task| task.status.state >= TaskState::Running);
            self.is_urgent |= has_run || status.state > TaskState::Running;
            match is_under_way(status) {
                true => starts.insert(*id),
                false => starts.remove(id),
            };
        }
        if starts.is_empty() {
            self.starts.remove(&node);
        }
    }

    /// Returns the time from the batch's first status for which it may wait for more.
    pub fn delay(&self) -> Duration {
        match self.is_urgent {
            true => Duration::ZERO,
            false => (DELAY_PER_NODE * self.starts.len().saturating_sub(NODES_FREE) as u32)
                .min(DELAY_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_waits_only_while_many_nodes_start_tasks_and_nothing_fails() {
        let (state, mut burst) = (State::default(), Burst::default());
        let mut report = |nodes: std::ops::Range<u8>, now| {
            for number in nodes {
                let status = TaskStatus {
                    state: now,
                    ..TaskStatus::default()
                };
                burst.add(
                    &state,
                    NodeId(number.into()),
                    &[(TaskId(number.into()), status)],
                );
            }
            burst.delay()
        };
        assert_eq!(report(0..5, TaskState::Starting), Duration::ZERO);
        assert_eq!(report(5..50, TaskState::Starting), DELAY_MAX);
        assert_eq!(report(0..45, TaskState::Running), Duration::ZERO);
        assert_eq!(report(50..99, TaskState::Starting), DELAY_MAX);
        assert_eq!(report(50..51, TaskState::Failed), Duration::ZERO);
        burst.begin_batch(&state);
        assert_eq!(burst.delay(), Duration::ZERO, "the tasks no longer exist");
    }
}
