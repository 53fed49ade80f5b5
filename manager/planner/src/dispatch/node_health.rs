//! Compares the nodes' states in the replicated state with their heartbeats, and returns what to write. Level-triggered
//! and pure.
//!
//! A node that is down has its silence written beside its state: the time for which it has certainly sent nothing. It
//! is written again when the silence has become long enough to replace one of its tasks, or for a lease to be over. The
//! scheduler has no clock and decides by this value. The leader measures the silence with its own monotonic clock.
//! Messages to earlier leaders don't count: they were acknowledged only while those still led, which was before this
//! leader's election.

use super::liveness::Liveness;
use api::model::{Node, NodeId, NodeState, NodeStatus, TaskState, Timestamp};
use api::state::{Op, State};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// Time of a check.
#[derive(Debug, Clone, Copy)]
pub struct When {
    /// By the monotonic clock.
    pub at: Instant,
    /// By the wall clock, for the state.
    pub now: Timestamp,
}

/// Limits of a node's silence.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Until it is suspect.
    pub suspect: Duration,
    /// Until it is down.
    pub dead: Duration,
}

/// Result of a check.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// Changes to propose.
    pub ops: Vec<Op>,
    /// Nodes with a session that were removed from the cluster.
    pub gone: Vec<NodeId>,
    /// Nodes with a session that are down now.
    pub dead: Vec<NodeId>,
    /// Nodes that are ready and have missed heartbeats.
    pub suspect: BTreeSet<NodeId>,
}

/// Checks all nodes. `sessions` says for each connected node whether it was sent its full message.
pub fn judge(
    state: &State,
    sessions: &BTreeMap<NodeId, bool>,
    liveness: &Liveness,
    bounds: Bounds,
    when: When,
) -> Judgement {
    let is_member = |node: &NodeId| state.nodes().contains_key(node);
    let mut judgement = Judgement {
        gone: sessions
            .keys()
            .filter(|node| !is_member(node))
            .copied()
            .collect(),
        ..Judgement::default()
    };
    for (id, node) in state.nodes() {
        let is_dead = liveness.is_dead(*id, bounds.dead, when.at);
        let is_open = sessions.get(id).copied();
        let silence = liveness.silence(*id, when.at);
        let is_ready = node.status.state == NodeState::Ready;
        if is_dead {
            judgement.dead.extend(is_open.map(|_| *id));
            judgement.ops.extend(given_up(state, node, silence, when));
        } else if is_ready && liveness.is_suspect(*id, bounds.suspect, when.at) {
            judgement.suspect.insert(*id);
        }
        // The node connected after it had been marked as down.
        if !is_dead && is_open == Some(true) && !is_ready {
            judgement.ops.push(set(
                *id,
                NodeStatus {
                    state: NodeState::Ready,
                    since: when.now,
                    ..NodeStatus::default()
                },
            ));
        }
    }
    judgement
}

fn set(id: NodeId, status: NodeStatus) -> Op {
    Op::SetNodeStatus {
        id,
        status,
        description: None,
        addr: None,
    }
}

/// Returns the change that marks a node as down or updates its silence, if it is due.
fn given_up(state: &State, node: &Node, silence: Duration, when: When) -> Option<Op> {
    let silent_ms = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
    let hostname = &node.description.hostname;
    match node.status.state {
        NodeState::Ready => {
            let message = format!("no heartbeat for {silent_ms} ms");
            tracing::warn!(node = %node.id, %hostname, "node is down: {message}");
            Some(set(
                node.id,
                NodeStatus {
                    state: NodeState::Down,
                    message,
                    since: when.now,
                    silent_ms,
                },
            ))
        }
        NodeState::Down => {
            let known = node.status.silent_ms;
            let is_over = state
                .tasks_of_node(node.id)
                .filter(|task| !task.status.state.is_ended())
                .flat_map(|task| {
                    [
                        (task.desired <= TaskState::Running).then(|| state.replace_after_ms(task)),
                        state.exclusive_until_ms(task),
                    ]
                })
                .flatten()
                .any(|over| known < over && over <= silent_ms);
            is_over.then(|| {
                tracing::info!(node = %node.id, %hostname, silent_ms, "tasks of a node that is down can be replaced");
                set(
                    node.id,
                    NodeStatus {
                        silent_ms,
                        ..node.status.clone()
                    },
                )
            })
        }
        NodeState::Unknown => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::liveness::TICK;
    use crate::testing::{self, apply, running, state_of};
    use api::model::{Disconnect, ServiceId};

    const NODE: NodeId = NodeId(1);

    struct World {
        state: State,
        liveness: Liveness,
        start: Instant,
        sessions: BTreeMap<NodeId, bool>,
    }

    fn world() -> World {
        let mut service = testing::service(1, "db");
        service.spec.template.disconnect = Disconnect {
            stop_after_ms: Some(5_000),
            exclusive: true,
        };
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(testing::node(1, "node1"))),
            Op::CreateService(Box::new(service)),
        ]);
        running(&mut state, 1, 1, 1, 1);
        let start = crate::testing::any_instant();
        let mut liveness = Liveness::new(start);
        liveness.heard(NODE, start);
        World {
            state,
            liveness,
            start,
            sessions: BTreeMap::from([(NODE, true)]),
        }
    }

    impl World {
        fn at(&mut self, from_ms: u64, ms: u64) -> Judgement {
            let bounds = Bounds {
                suspect: Duration::from_secs(2),
                dead: Duration::from_secs(3),
            };
            for tick in (from_ms..=ms).step_by(TICK.as_millis() as usize) {
                let now = self.start + Duration::from_millis(tick);
                self.liveness.tick(now);
                self.liveness.led(now, bounds.dead, now);
            }
            let when = When {
                at: self.start + Duration::from_millis(ms),
                now: Timestamp(1_000),
            };
            judge(&self.state, &self.sessions, &self.liveness, bounds, when)
        }
    }

    #[test]
    fn a_silent_node_is_suspect_then_down_and_its_silence_is_written_when_a_lease_is_over() {
        let mut world = world();
        assert_eq!(world.at(0, 1_900), Judgement::default());
        assert_eq!(world.at(2_000, 2_500).suspect, [NODE].into());
        let down = world.at(2_600, 3_200);
        assert_eq!((down.dead.as_slice(), down.ops.len()), (&[NODE][..], 1));
        apply(&mut world.state, down.ops);
        world.sessions.clear();
        assert_eq!(world.state.nodes()[&NODE].status.silent_ms, 3_200);
        let task = world.state.tasks_of_node(NODE).next().unwrap().clone();
        let over = world.state.exclusive_until_ms(&task).unwrap();
        // The task's lease is shorter than the cluster's delay.
        assert_eq!(world.at(3_400, 4_800), Judgement::default());
        let replaceable = world.at(5_000, 5_000);
        assert_eq!(replaceable.ops.len(), 1);
        apply(&mut world.state, replaceable.ops);
        assert_eq!(world.at(5_200, over - 200), Judgement::default());
        assert!(world.state.may_still_run(&task));
        let again = world.at(over, over);
        assert_eq!(again.ops.len(), 1);
        apply(&mut world.state, again.ops);
        assert!(!world.state.may_still_run(&task));
        // Nothing is written twice.
        assert_eq!(world.at(over + 200, over + 5_000), Judgement::default());
    }

    #[test]
    fn a_new_leader_measures_silence_from_its_own_start() {
        let mut world = world();
        let down = world.at(0, 5_200);
        apply(&mut world.state, down.ops);
        // Another leader takes over.
        world.sessions.clear();
        world.start += Duration::from_secs(3_600);
        world.liveness = Liveness::new(world.start);
        let task = world.state.tasks_of_node(NODE).next().unwrap().clone();
        let over = world.state.exclusive_until_ms(&task).unwrap();
        assert_eq!(world.at(0, over - 200), Judgement::default());
        assert_eq!(world.at(over, over).ops.len(), 1);
    }

    #[test]
    fn the_silence_is_written_only_while_a_task_waits_for_it() {
        let mut world = world();
        apply(&mut world.state, vec![Op::RemoveService(ServiceId(1))]);
        let down = world.at(0, 3_200);
        apply(&mut world.state, down.ops);
        world.sessions.clear();
        assert_eq!(world.at(3_400, 600_000), Judgement::default());
    }
}
