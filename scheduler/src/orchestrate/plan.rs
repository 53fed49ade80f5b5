//! The result of orchestrating one service: changes of its tasks, and requests for new ones.

use super::revision::Fallback;
use super::stop_order;
use super::update::RollingUpdate;
use crate::view::{ServiceTasks, TaskView, is_live};
use api::model::{Dependency, Task, TaskId, TaskState, Timestamp};
use api::state::{Op, State};

/// A task that keeps running until its successor is possible.
#[derive(Clone, Copy)]
pub(crate) struct Outgoing<'a> {
    pub task: &'a Task,
    /// Index of the task's node.
    pub node: u32,
    /// True if the successor starts beside the task, provided that a node has room for both.
    pub starts_first: bool,
    /// True if the task ends even without a successor, because its node is drained.
    pub must_leave: bool,
}

/// A revision for a slot's next task, with the slot's history of that revision.
#[derive(Default)]
pub(crate) struct Attempt {
    /// True for the last revision that worked, and false for the service's current one.
    pub is_proven: bool,
    /// Number of restarts before the new task.
    pub restarts: u32,
    /// Nodes that rejected the slot's last tasks, for example because they lack the image; the last one first. Chosen only
    /// if no other fits.
    pub rejected_by: Vec<u32>,
    /// Node that keeps files of the slot's earlier tasks, has fetched the image, or is the target of a rebalance. Chosen if it
    /// fits.
    pub preferred: Option<u32>,
}

/// A request for a node, for a new task or for one that waits.
#[derive(Default)]
pub(crate) struct TaskRequest<'a> {
    pub slot: u32,
    /// Run of a scheduled job; 0 for other services.
    pub run: u32,
    /// The task, if it exists already and waits for a node.
    pub pending: Option<&'a Task>,
    /// The node that the slot belongs to. None if the service is not global.
    pub node: Option<u32>,
    /// True if the task gets no node and only tells the user why the service runs nowhere.
    pub is_idle: bool,
    /// True if the slot's last task is replaced for an update.
    pub is_update: bool,
    /// The slot's task, if it still runs.
    pub replaces: Option<Outgoing<'a>>,
    /// Dependency that the slot waits for after an outage.
    pub awaits: Option<&'a Dependency>,
    /// Revision of the new task.
    pub attempt: Attempt,
    /// The other revision, which the task gets if no node can run the first one now.
    pub alternative: Option<Attempt>,
    /// True if the slot's task stays on its node, which is down, unless another node fits.
    pub optional: bool,
    /// Changes of the slot's earlier tasks, to be committed together with the new one.
    pub ops: Vec<Op>,
    /// Change that is committed only if the task gets a node: the end of its predecessor on a node that is down.
    pub on_start: Option<Op>,
    /// Creation time of the slot's newest task. The new task gets no earlier one even if this leader's clock is behind,
    /// so that the order of the slot's tasks stays right.
    pub not_before: Timestamp,
}

impl<'a> TaskRequest<'a> {
    /// Returns the task that waits for a node, if it is to replace a ready one that may stay where it is.
    pub fn pending_successor(&self) -> Option<&'a Task> {
        let outgoing = self.replaces?;
        if outgoing.must_leave {
            return None;
        }
        self.pending
    }

    /// Exchanges the revision with its alternative. Returns false if there is none.
    pub fn swap(&mut self) -> bool {
        let other = self.alternative.as_mut();
        other
            .map(|other| std::mem::swap(other, &mut self.attempt))
            .is_some()
    }
}

/// The result of a pass over one service.
pub(crate) struct Plan<'v, 'a> {
    pub state: &'a State,
    pub service: ServiceTasks<'v, 'a>,
    /// The last revision that worked, while the current one has not.
    pub fallback: Option<Fallback<'a>>,
    /// Independent changes of existing tasks.
    pub ops: Vec<Op>,
    /// Requests for nodes, the most urgent first: replacements, then waiting tasks, then additional ones.
    pub requests: Vec<TaskRequest<'a>>,
    /// Nodes of the live tasks that the plan stops; a node appears once for each of them.
    pub vacated: Vec<u32>,
    pub update: RollingUpdate<'a>,
    /// Time at which a delayed restart is due.
    pub next: Option<Timestamp>,
}

impl<'v, 'a> Plan<'v, 'a> {
    pub(super) fn new(state: &'a State, service: ServiceTasks<'v, 'a>) -> Self {
        Self {
            state,
            service,
            fallback: Fallback::of(state, service.service),
            ops: Vec::new(),
            requests: Vec::new(),
            vacated: Vec::new(),
            update: RollingUpdate::new(state, service),
            next: None,
        }
    }

    /// Returns the change that ends a task with the given desired state. None if that was asked of the task before, or if its
    /// clients have to stop first.
    pub(super) fn end(&mut self, view: &TaskView<'_>, desired: TaskState) -> Option<Op> {
        let task = view.task;
        if task.desired >= desired {
            return None;
        }
        if is_live(task) {
            if stop_order::awaits_client(self.state, self.service.service, task) {
                return None;
            }
            self.vacated.extend(view.node);
        }
        let is_removable = task.node.is_none()
            || task.is_prefetch()
            || (desired == TaskState::Remove && task.status.state.is_ended());
        Some(if is_removable {
            Op::RemoveTask(task.id)
        } else {
            Op::SetTaskDesired {
                id: task.id,
                desired,
            }
        })
    }

    /// Drops planned changes of a task whose record is about to be removed.
    pub(super) fn forget(&mut self, id: TaskId) {
        let concerns = |op: &Op| matches!(op, Op::SetTaskDesired { id: of, .. } if *of == id);
        let lists = self.requests.iter_mut().map(|request| &mut request.ops);
        for ops in lists.chain([&mut self.ops]) {
            ops.retain(|op| !concerns(op));
        }
    }

    /// Asks for another pass at the given time.
    pub(super) fn wake_at(&mut self, at: Timestamp) {
        self.next = Some(self.next.map_or(at, |next| next.min(at)));
    }
}

/// Returns the change that stops a task but keeps its record.
pub(crate) fn shut_down(id: TaskId) -> Op {
    Op::SetTaskDesired {
        id,
        desired: TaskState::Shutdown,
    }
}
