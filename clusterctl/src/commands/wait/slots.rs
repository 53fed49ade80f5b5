//! Finds out from a service's tasks which of its slots have ended for good. Pure.

use crate::commands::rows::TaskRow;
use crate::commands::tasks::error_text;
use api::model::{RestartCondition, RestartPolicy, TaskState};

/// Returns the newest task of each slot. `tasks` must have the order of [`crate::commands::tasks::fetch`].
pub fn newest(tasks: &[TaskRow]) -> Vec<&TaskRow> {
    let mut newest: Vec<&TaskRow> = Vec::new();
    for row in tasks {
        if newest.last().is_none_or(|last| last.name != row.name) {
            newest.push(row);
        }
    }
    newest
}

/// Returns the number of slots whose task has completed for good, and a task that has failed for good. `tasks` are
/// those of one version of a service.
pub fn ended_for_good<'a>(
    policy: &RestartPolicy,
    tasks: &'a [TaskRow],
) -> (u32, Option<&'a TaskRow>) {
    let (mut done, mut failed) = (0, None);
    for last in newest(tasks) {
        let state = last.task.status.state;
        let is_complete = state == TaskState::Complete;
        let again = match policy.condition {
            RestartCondition::None => false,
            RestartCondition::OnFailure => !is_complete,
            RestartCondition::Any => true,
        };
        // With a restart window, only recent attempts count, and the reply doesn't contain which.
        let used_up = policy.window_ms.is_none()
            && policy.max_attempts.is_some_and(|most| {
                let of_slot = tasks.iter().filter(|row| row.name == last.name);
                let ends = of_slot.filter(|row| row.task.has_exited()).count();
                ends > usize::try_from(most).unwrap_or(usize::MAX)
            });
        if !last.task.has_exited() || (again && !used_up) {
            continue;
        }
        if is_complete {
            done += 1;
        } else {
            failed = failed.or(Some(last));
        }
    }
    (done, failed)
}

/// Returns the error for a task that has failed and will not be restarted.
pub fn failed_for_good(row: &TaskRow) -> String {
    let name = &row.name;
    let why = error_text(&row.task);
    format!(
        "task {name} has {} and its restart_policy allows no restart: {why}",
        row.task.status.state.as_str()
    )
}
