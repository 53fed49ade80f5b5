//! Selects the reported states of tasks that change the state.

use api::model::{NodeId, TaskId, TaskStatus};
use api::state::{Op, State};

/// Returns the changes that the reports cause. A node can change only its own tasks, and a task's state only moves
/// forward.
pub fn news<'a>(
    state: &State,
    reports: impl IntoIterator<Item = (NodeId, &'a [(TaskId, TaskStatus)])>,
) -> Vec<Op> {
    let mut ops = Vec::new();
    for (node, statuses) in reports {
        for (id, status) in statuses {
            let Some(task) = state.tasks().get(id) else {
                continue;
            };
            if task.node != Some(node) {
                tracing::warn!(%node, task = %id, "a status of a task of another node was dropped");
                continue;
            }
            let known = &task.status;
            #[cfg(feature = "sabotage")]
            if api::sabotage::has(api::sabotage::Bug::StatusMovesBack) {
                ops.push(Op::SetTaskStatus {
                    id: *id,
                    status: status.clone(),
                });
                continue;
            }
            if known.state.is_ended() || status.state < known.state || status == known {
                continue;
            }
            ops.push(Op::SetTaskStatus {
                id: *id,
                status: status.clone(),
            });
        }
    }
    ops
}
