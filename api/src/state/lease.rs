//! Times for which the tasks of a node that is down are not replaced: the cluster's delay, and leases of exclusive tasks.

use super::State;
use crate::model::{NodeState, REPLACE_AFTER_MS, Task};

impl State {
    /// Returns the milliseconds of its node's silence after which a task is replaced. A lease shortens that time, because the
    /// node stops the task then.
    #[must_use]
    pub fn replace_after_ms(&self, task: &Task) -> u64 {
        let cluster = self.cluster.as_ref();
        let delay = u64::from(cluster.map_or(REPLACE_AFTER_MS, |c| c.spec.replace_after_ms));
        let lease = self.template(task).and_then(|t| t.disconnect.lease_ms());
        lease.map_or(delay, |lease| lease.min(delay))
    }

    /// Returns the milliseconds of silence after which the node of this exclusive task has surely stopped it.
    ///
    /// `None` if the task has ended or its service is not exclusive. `u64::MAX` if the task started with a template that
    /// lets the node keep it: then only the node's return or removal frees the slot.
    #[must_use]
    pub fn exclusive_until_ms(&self, task: &Task) -> Option<u64> {
        let service = self.services.get(&task.service)?;
        if task.status.state.is_ended()
            || task.is_prefetch()
            || !service.spec.template.disconnect.exclusive
        {
            return None;
        }
        let disconnect = self.template(task)?.disconnect;
        Some(disconnect.surely_stopped_after_ms().unwrap_or(u64::MAX))
    }

    /// Returns true if the task's node is down and may still run this exclusive task.
    #[must_use]
    pub fn may_still_run(&self, task: &Task) -> bool {
        #[cfg(feature = "sabotage")]
        if crate::sabotage::has(crate::sabotage::Bug::LeaseForgotten) {
            return false;
        }
        let Some(node) = task.node.and_then(|id| self.nodes.get(&id)) else {
            return false;
        };
        node.status.state == NodeState::Down
            && self
                .exclusive_until_ms(task)
                .is_some_and(|over| node.status.silent_ms < over)
    }
}
