//! An index of the state's nodes and tasks, built once per pass. All decisions of the pass read it.
//!
//! Nodes are in order of id and referred to by their index. Tasks are in order of service, run and slot; within a slot
//! the newest comes first, and tasks to be removed come last.

use crate::companions;
use crate::place::{ConstraintFilter, accepts_tasks};
use api::model::{
    Availability, Message, MountSource, Node, NodeId, NodeState, Service, ServiceId, Task, TaskId,
    TaskState,
};
use api::state::State;
use std::cmp::Reverse;
use std::sync::Arc;

/// Condition of a node, as far as it matters to the tasks on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    /// The node is connected.
    Ready,
    /// The node has sent no heartbeat to this leader yet, so its tasks are left alone. Also the condition of an
    /// exclusive service's task on a node that is down, until its lease has surely expired.
    Unknown,
    /// The node has been down for less than the cluster's `replace_after_ms`, so the task is left alone.
    Away,
    /// The user drains the node.
    Drained,
    /// The node is connected, but the task has to end: its volume moves away, its network interfaces were those of another
    /// service's task that has ended, or it is a prefetch on a node that no longer suits.
    Evicted,
    /// The node is down or removed. The state of its tasks is unknown, and nothing waits for them.
    Lost,
}

impl Condition {
    fn of(node: &Node) -> Self {
        match (node.status.state, node.spec.availability) {
            (NodeState::Down, _) => Self::Lost,
            (_, Availability::Drain) => Self::Drained,
            #[cfg(feature = "sabotage")]
            (_, Availability::Pause) if api::sabotage::has(api::sabotage::Bug::PauseDrains) => {
                Self::Drained
            }
            (NodeState::Unknown, _) => Self::Unknown,
            (NodeState::Ready, _) => Self::Ready,
        }
    }
}

/// A node with its condition and load.
pub(crate) struct NodeView<'a> {
    pub node: &'a Node,
    pub condition: Condition,
    /// Number of live tasks on the node.
    pub load: u32,
}

/// A task and what is known of its node.
#[derive(Clone, Copy)]
pub(crate) struct TaskView<'a> {
    /// Index of the task's service, its run if the service has a schedule, then its slot.
    key: (u32, u32, u32),
    pub task: &'a Task,
    /// Index of the task's node. None if the task has no node or the node was removed.
    pub node: Option<u32>,
    /// Condition of the task's node. None if the task has no node.
    pub condition: Option<Condition>,
    /// True if the node is down but not drained: the task may still run there, and be seen again.
    pub may_return: bool,
    /// True if the task runs its service's current configuration, or has a node and belongs to a scheduled job.
    pub is_current: bool,
}

impl TaskView<'_> {
    /// Returns true if the task may still run on a node that will report its end. The slot's next task waits for that.
    pub fn blocks_slot(&self) -> bool {
        #[cfg(feature = "sabotage")]
        if api::sabotage::has(api::sabotage::Bug::SlotStartsEarly) {
            return false;
        }
        let reports = self
            .condition
            .is_some_and(|condition| !matches!(condition, Condition::Away | Condition::Lost));
        reports && !self.task.status.state.is_ended() && !self.task.is_prefetch()
    }
}

/// A service and its tasks.
#[derive(Clone, Copy)]
pub(crate) struct ServiceTasks<'v, 'a> {
    pub service: &'a Arc<Service>,
    pub tasks: &'v [TaskView<'a>],
}

/// The tasks of one slot of a service.
pub(crate) struct Slot<'v, 'a> {
    pub number: u32,
    /// Tasks that are not to be removed, the newest first.
    pub tasks: &'v [TaskView<'a>],
    /// Tasks to be removed that may still run on their node.
    pub removed: &'v [TaskView<'a>],
}

impl<'v, 'a> ServiceTasks<'v, 'a> {
    /// Returns the slots in order of their numbers.
    pub fn slots(&self) -> impl Iterator<Item = Slot<'v, 'a>> + use<'v, 'a> {
        let slots = self.tasks.chunk_by(|a, b| a.key == b.key);
        slots.filter_map(|all| {
            let number = all.first()?.task.slot;
            let kept = all.partition_point(|t| t.task.desired < TaskState::Remove);
            let (tasks, removed) = all.split_at(kept);
            Some(Slot {
                number,
                tasks,
                removed,
            })
        })
    }

    /// Returns the tasks of one run of a scheduled job.
    pub fn of_run(&self, run: u32) -> Self {
        let (_, rest) = self
            .tasks
            .split_at(self.tasks.partition_point(|t| t.key.1 < run));
        let (tasks, _) = rest.split_at(rest.partition_point(|t| t.key.1 == run));
        Self { tasks, ..*self }
    }

    /// Returns the slots with tasks that are not to be removed.
    pub fn used_slots(&self) -> impl Iterator<Item = Slot<'v, 'a>> + use<'v, 'a> {
        self.slots().filter(|slot| !slot.tasks.is_empty())
    }
}

/// All nodes, services and tasks of a state.
pub(crate) struct ClusterView<'a> {
    pub state: &'a State,
    pub nodes: Vec<NodeView<'a>>,
    services: Vec<&'a Arc<Service>>,
    tasks: Vec<TaskView<'a>>,
    /// Tasks to be removed that run nowhere: their records can go.
    pub removable: Vec<TaskId>,
    /// Tasks of removed services that may still run.
    pub ownerless: Vec<&'a Task>,
    /// Tasks that stay on their drained node for now, with the reasons. Their condition is `Ready`.
    pub kept_in_drain: Vec<(TaskId, Message)>,
}

/// Returns true if a task should run and has not ended.
pub(crate) fn is_live(task: &Task) -> bool {
    task.desired <= TaskState::Running && !task.status.state.is_ended()
}

impl<'a> ClusterView<'a> {
    pub fn new(state: &'a State) -> Self {
        let nodes = state.nodes().values().map(|node| NodeView {
            node,
            condition: Condition::of(node),
            load: 0,
        });
        let mut nodes: Vec<NodeView<'a>> = nodes.collect();
        let node_ids: Vec<NodeId> = state.nodes().keys().copied().collect();
        let service_ids: Vec<ServiceId> = state.services().keys().copied().collect();
        let services: Vec<&'a Arc<Service>> = state.services().values().collect();
        let mut tasks = Vec::with_capacity(state.tasks().len());
        let (mut removable, mut ownerless) = (Vec::new(), Vec::new());
        let moving = crate::volumes::moves::tasks_to_stop(state);
        for task in state.tasks().values() {
            let node = task.node.and_then(|id| index(&node_ids, &id));
            let runs_nowhere = task.node.is_none() || task.status.state.is_ended();
            if task.desired == TaskState::Remove && runs_nowhere {
                removable.push(task.id);
                continue;
            }
            let Some(service) = index(&service_ids, &task.service) else {
                ownerless.push(task.as_ref());
                continue;
            };
            let (mut condition, mut may_return) = (task.node.map(|_| Condition::Lost), false);
            let owner = services.get(service as usize);
            if let Some(on) = node.and_then(|at| nodes.get_mut(at as usize)) {
                let drains = on.node.spec.availability == Availability::Drain;
                may_return = on.condition == Condition::Lost && !drains;
                condition = Some(match on.condition {
                    _ if task.is_prefetch()
                        && !owner.is_some_and(|owner| suits(on.node, owner)) =>
                    {
                        Condition::Evicted
                    }
                    Condition::Lost if state.may_still_run(task) => Condition::Unknown,
                    Condition::Lost
                        if may_return
                            && is_live(task)
                            && on.node.status.silent_ms < state.replace_after_ms(task) =>
                    {
                        Condition::Away
                    }
                    Condition::Ready | Condition::Drained if moving.contains(&task.id) => {
                        Condition::Evicted
                    }
                    condition => condition,
                });
                on.load += u32::from(is_live(task));
            }
            let is_scheduled = owner.is_some_and(|owner| owner.spec.schedule.is_some());
            tasks.push(TaskView {
                key: (service, if is_scheduled { task.run } else { 0 }, task.slot),
                task: task.as_ref(),
                node,
                condition,
                may_return,
                is_current: (is_scheduled && task.node.is_some())
                    || owner.is_some_and(|owner| state.is_current(owner, task)),
            });
        }
        tasks.sort_unstable_by(|a, b| {
            let by_age = || newest_first(a.task).cmp(&newest_first(b.task));
            a.key.cmp(&b.key).then_with(by_age)
        });
        let mut view = Self {
            state,
            nodes,
            services,
            tasks,
            removable,
            ownerless,
            kept_in_drain: Vec::new(),
        };
        view.keep_members();
        view.detach_companions();
        view.give_up_last_tasks();
        view
    }

    fn keep_members(&mut self) {
        if self
            .nodes
            .iter()
            .all(|it| it.condition != Condition::Drained)
        {
            return;
        }
        let kept = Vec::from_iter(
            self.services()
                .flat_map(|it| crate::members::kept_in_drain(self.state, it)),
        );
        for view in self
            .tasks
            .iter_mut()
            .filter(|it| kept.iter().any(|(id, _)| *id == it.task.id))
        {
            view.condition = Some(Condition::Ready);
        }
        self.kept_in_drain = kept;
    }

    /// Gives up the absent tasks of services that have no ready task left and write no files: waiting would only prolong
    /// their outage. An outdated task of a paused update is kept if its successors would have the revision that fails. So is
    /// the task of a scheduled job, which serves nobody.
    fn give_up_last_tasks(&mut self) {
        let state = self.state;
        let is_away = |t: &TaskView<'_>| t.condition == Some(Condition::Away);
        for own in self.tasks.chunk_by_mut(|a, b| a.key.0 == b.key.0) {
            if !own.iter().any(is_away) || own.iter().any(|t| state.is_ready(t.task)) {
                continue;
            }
            for view in own.iter_mut() {
                let service = state.services().get(&view.task.service);
                let is_paused =
                    service.is_some_and(|it| it.paused().is_some() && state.fallback(it).is_none());
                if is_away(view)
                    && view.key.1 == 0
                    && (view.is_current || !is_paused)
                    && !has_writable_mounts(state, view.task)
                {
                    view.condition = Some(Condition::Lost);
                }
            }
        }
    }

    /// Marks the tasks whose network interfaces have gone with another service's task, so that they are replaced.
    fn detach_companions(&mut self) {
        for (service, index) in self.services.iter().zip(0u32..) {
            let Some(hosts) = companions::hosts(self.state, &service.spec.template) else {
                continue;
            };
            let first = self.tasks.partition_point(|t| t.key.0 < index);
            let own = self.tasks.iter_mut().skip(first);
            for view in own.take_while(|t| t.key.0 == index) {
                let template = self.state.template(view.task);
                if template.is_some_and(|own| own.host_service() == Some(hosts.service))
                    && view.condition == Some(Condition::Ready)
                    && is_live(view.task)
                    && !view.task.is_prefetch()
                    && !hosts.have(view.task)
                {
                    view.condition = Some(Condition::Evicted);
                }
            }
        }
    }

    /// Returns the index of a node.
    pub fn node_index(&self, id: NodeId) -> Option<u32> {
        let at = self.nodes.binary_search_by_key(&id, |n| n.node.id).ok()?;
        u32::try_from(at).ok()
    }

    /// Returns all services in order of id, including those without tasks.
    pub fn services(&self) -> impl Iterator<Item = ServiceTasks<'_, 'a>> {
        let mut rest = self.tasks.as_slice();
        let services = self.services.iter().zip(0u32..);
        services.map(move |(service, index)| {
            let (tasks, others) = rest.split_at(rest.partition_point(|t| t.key.0 <= index));
            rest = others;
            ServiceTasks { service, tasks }
        })
    }
}

/// Returns true if a node accepts tasks and meets a service's constraints.
pub(crate) fn suits(node: &Node, service: &Service) -> bool {
    accepts_tasks(node).is_ok()
        && ConstraintFilter::of(service)
            .iter()
            .all(|filter| filter.matches(node))
}

/// Returns true if a task can write to a volume or a bind, including the volumes of its image.
fn has_writable_mounts(state: &State, task: &Task) -> bool {
    let mut mounts = state
        .template(task)
        .into_iter()
        .flat_map(|t| &t.container.mounts);
    !task.status.slot_data.is_empty()
        || mounts.any(|mount| !mount.read_only && !matches!(mount.source, MountSource::Tmpfs(_)))
}

/// Sort key of a slot's tasks: the newest first, those to be removed last. Of two created at the same time, the one
/// that should run counts as newer, then the one that changed last.
pub(crate) fn newest_first(task: &Task) -> impl Ord + use<> {
    let removed = task.desired == TaskState::Remove;
    (
        removed,
        Reverse((
            task.meta.created_at,
            task.desired <= TaskState::Running,
            task.meta.revision,
            task.id,
        )),
    )
}

/// Returns the index of an id in a sorted list.
fn index<T: Ord>(sorted: &[T], id: &T) -> Option<u32> {
    let at = sorted.binary_search(id).ok()?;
    u32::try_from(at).ok()
}
