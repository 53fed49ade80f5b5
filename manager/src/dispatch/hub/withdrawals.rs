//! Order of a task's end: first all nodes stop sending it new connections, then it is stopped.
//!
//! A message that stops a ready task is held back until the nodes that were told at the same time have confirmed that
//! their names, virtual addresses, published ports and routes don't lead to the task any more. It isn't held back if neither
//! another task nor a proxy could take the connections, and never for longer than [`WAIT_MAX`] or [`ROUTED_WAIT_MAX`].

use api::convert;
use api::model::{NodeId, Task, TaskId, TaskState};
use api::proto::{AssignedTask, Assignments};
use api::state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Longest time for which a stop is held back: a node may be overloaded, or run an earlier release, which confirms nothing.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// The same for a task with routes. A proxy confirms when the task has answered its requests, or after 5 s.
const ROUTED_WAIT_MAX: Duration = Duration::from_secs(6);

/// Stops that are held back.
#[derive(Debug, Default)]
pub(super) struct Withdrawals(BTreeMap<TaskId, Held>);

#[derive(Debug)]
struct Held {
    node: NodeId,
    task: AssignedTask,
    /// Revision from which on no node sends the task new connections.
    revision: u64,
    /// Nodes that haven't confirmed it.
    waits_for: BTreeSet<NodeId>,
    deadline: Instant,
}

impl Withdrawals {
    /// Takes the stops that have to wait out of the messages, and asks the nodes that they wait for to confirm.
    pub fn hold(&mut self, state: &State, messages: &mut [(NodeId, Assignments)], now: Instant) {
        let concerned = messages.iter().filter(|(_, message)| has_routes(message));
        let concerned: BTreeSet<NodeId> = concerned.map(|(node, _)| *node).collect();
        let mut is_waiting = false;
        for (node, message) in messages.iter_mut() {
            if message.full {
                self.0.retain(|_, held| held.node != *node);
                continue;
            }
            for id in &message.tasks_removed {
                if let Ok(id) = convert::task_id(id) {
                    self.0.remove(&id);
                }
            }
            let revision = message.revision;
            let held = message.tasks.extract_if(.., |assigned| {
                let Some(id) = stopped(assigned) else {
                    return false;
                };
                if let Some(held) = self.0.get_mut(&id) {
                    held.task = assigned.clone();
                    return true;
                }
                let task = state.tasks().get(&id);
                let wait = task.and_then(|task| wait_max(state, task));
                let Some(wait) = wait.filter(|_| !concerned.is_empty()) else {
                    return false;
                };
                is_waiting = true;
                let held = Held {
                    node: *node,
                    task: assigned.clone(),
                    revision,
                    waits_for: concerned.clone(),
                    deadline: now + wait,
                };
                self.0.insert(id, held);
                true
            });
            held.for_each(drop);
        }
        if is_waiting {
            for (_, message) in messages.iter_mut().filter(|(_, m)| has_routes(m)) {
                message.confirm = true;
            }
        }
    }

    /// Notes the revision that a node has confirmed. Returns the stops that waited for it.
    pub fn confirmed(&mut self, node: NodeId, revision: u64) -> Vec<(NodeId, AssignedTask)> {
        for held in self.0.values_mut() {
            if held.revision <= revision {
                held.waits_for.remove(&node);
            }
        }
        self.release(|held| held.waits_for.is_empty())
    }

    /// Notes that a node has no session any more. Returns the stops that waited for it.
    pub fn closed(&mut self, node: NodeId) -> Vec<(NodeId, AssignedTask)> {
        // The next session starts with all tasks of the node.
        self.0.retain(|_, held| held.node != node);
        self.confirmed(node, u64::MAX)
    }

    /// Returns the stops that have waited for too long.
    pub fn overdue(&mut self, now: Instant) -> Vec<(NodeId, AssignedTask)> {
        self.release(|held| now >= held.deadline)
    }

    fn release(&mut self, is_due: impl Fn(&Held) -> bool) -> Vec<(NodeId, AssignedTask)> {
        let due = self.0.extract_if(.., |_, held| is_due(held));
        due.map(|(_, held)| (held.node, held.task)).collect()
    }
}

/// Returns whether a message changes where connections lead.
fn has_routes(message: &Assignments) -> bool {
    !message.endpoints.is_empty() || message.ingress.is_some() || message.routes.is_some()
}

/// Returns the task's id if the node has to stop it.
fn stopped(assigned: &AssignedTask) -> Option<TaskId> {
    let task = assigned.task.as_ref()?;
    let desired = TaskState::try_from(task.desired()).ok()?;
    let id = convert::task_id(&task.id).ok()?;
    (desired > TaskState::Running).then_some(id)
}

/// Returns the longest wait for a running task whose connections can go elsewhere: to another task of its service, or into
/// the queues of the proxies.
fn wait_max(state: &State, task: &Task) -> Option<Duration> {
    let service = state.services().get(&task.service)?;
    if task.status.state != TaskState::Running {
        return None;
    }
    if !service.spec.routes.is_empty() {
        return Some(ROUTED_WAIT_MAX);
    }
    let receives = !task.addresses.is_empty() || !service.spec.ingress_ports.is_empty();
    let mut others = state.tasks_of_service(task.service);
    (receives && others.any(|other| other.id != task.id && state.is_ready(other)))
        .then_some(WAIT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, apply, running_on, state_of};
    use api::model::{NetworkAttachment, NetworkId};
    use api::state::Op;
    use planner::dispatch::core::Core;

    const NODES: [NodeId; 2] = [NodeId(1), NodeId(2)];

    /// Returns two nodes with a task each on one network, and the sessions of both.
    fn two() -> (State, Core) {
        let mut service = testing::service(1, "web");
        service.spec.mode.scale(2);
        service.spec.template.networks = vec![NetworkAttachment {
            network: NetworkId(1),
            aliases: vec![],
        }];
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(testing::node(1, "node1"))),
            Op::CreateNode(Box::new(testing::node(2, "node2"))),
            Op::CreateNetwork(Box::new(testing::network(1, "front", None))),
            Op::CreateService(Box::new(service)),
        ]);
        running_on(&mut state, 1, 1, 1, 1, &[(1, 5)]);
        running_on(&mut state, 2, 1, 2, 2, &[(1, 6)]);
        let mut core = Core::default();
        for node in NODES {
            let _ = core.open(&state, node);
        }
        (state, core)
    }

    fn stop(state: &mut State, core: &mut Core, task: u128) -> Vec<(NodeId, Assignments)> {
        let op = Op::SetTaskDesired {
            id: TaskId(task),
            desired: TaskState::Shutdown,
        };
        let events = apply(state, vec![op]);
        core.advance(state, events.iter())
    }

    fn stops(messages: &[(NodeId, Assignments)]) -> usize {
        let tasks = messages.iter().flat_map(|(_, message)| &message.tasks);
        tasks.filter(|task| stopped(task).is_some()).count()
    }

    #[test]
    fn a_task_is_stopped_once_no_node_sends_it_connections() {
        let (mut state, mut core) = two();
        let mut withdrawals = Withdrawals::default();
        let mut messages = stop(&mut state, &mut core, 1);
        assert_eq!((messages.len(), stops(&messages)), (2, 1));
        withdrawals.hold(&state, &mut messages, Instant::now());
        assert_eq!(stops(&messages), 0);
        assert!(messages.iter().all(|(_, message)| message.confirm));
        let revision = messages[0].1.revision;
        assert_eq!(withdrawals.confirmed(NODES[0], revision), []);
        assert_eq!(withdrawals.confirmed(NODES[1], revision - 1), []);
        let released = withdrawals.confirmed(NODES[1], revision);
        assert_eq!(released.len(), 1);
        assert_eq!(released[0].0, NODES[0]);

        // Nobody could take over from the last one.
        let mut messages = stop(&mut state, &mut core, 2);
        withdrawals.hold(&state, &mut messages, Instant::now());
        assert_eq!(stops(&messages), 1);
    }

    #[test]
    fn a_stop_waits_neither_for_a_closed_session_nor_for_long() {
        for is_closed in [true, false] {
            let (mut state, mut core) = two();
            let mut withdrawals = Withdrawals::default();
            let mut messages = stop(&mut state, &mut core, 1);
            let now = Instant::now();
            withdrawals.hold(&state, &mut messages, now);
            assert_eq!(withdrawals.confirmed(NODES[0], u64::MAX), []);
            assert_eq!(withdrawals.overdue(now), []);
            let released = match is_closed {
                true => withdrawals.closed(NODES[1]),
                false => withdrawals.overdue(now + WAIT_MAX),
            };
            assert_eq!(released.len(), 1);
        }
    }
}
