//! Sends the managers' addresses to nodes without a session. A node that was off while the managers moved looks for
//! them at their old addresses.
//!
//! Each node that is down, or that hasn't found this leader yet, is called periodically at its last known address. The
//! same goes for managers that were given up: together they may have continued the old cluster without knowing of their
//! removal ([`crate::fence`]).

use crate::dispatch::{Overview, managers};
use crate::fence::is_for_good;
use api::convert;
use api::model::{Command, Former, Node, NodeId, NodeState};
use api::proto::machine_client::MachineClient;
use api::proto::raft_client::RaftClient;
use api::proto::{GoneOnRequest, NoteManagersRequest, RaftPeer};
use api::state::State;
use futures_util::future::join_all;
use raft_store::Handle;
use rpc::dialer::Dialer;
use rpc::now;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Code;

/// Interval of the checks.
const TICK: Duration = Duration::from_secs(2);
/// Pause between two calls of the same node that is down.
const AGAIN: Duration = Duration::from_secs(10);
/// Maximum number of concurrent calls.
const AT_ONCE: usize = 16;
/// Timeout of a call to a manager that was given up.
const FORMER_BOUND: Duration = Duration::from_millis(1_500);
/// Timeout of a call to a node.
const BOUND: Duration = Duration::from_secs(4);

/// Returns the nodes to call now, longest waiting first, and records the calls. `has_session` says whether a node has a
/// session with this leader. Pure.
fn due(
    state: &State,
    has_session: impl Fn(NodeId) -> bool,
    called: &mut BTreeMap<NodeId, Instant>,
    me: NodeId,
    now: Instant,
) -> Vec<(NodeId, String)> {
    let again = |node: &Node| match node.status.state {
        NodeState::Down => Some(AGAIN),
        // It is looking for this leader, and counts as down if it doesn't find it.
        _ => (!has_session(node.id)).then_some(Duration::ZERO),
    };
    called.retain(|id, _| {
        state
            .nodes()
            .get(id)
            .is_some_and(|node| again(node).is_some())
    });
    let mut due: Vec<_> = state
        .nodes()
        .values()
        .filter(|node| node.id != me)
        .filter_map(|node| Some((called.get(&node.id).copied(), node, again(node)?)))
        .filter(|(last, _, again)| {
            last.is_none_or(|last| now.saturating_duration_since(last) >= *again)
        })
        .map(|(last, node, _)| (last, node))
        .collect();
    due.sort_by_key(|(last, node)| (*last, node.id));
    due.truncate(AT_ONCE);
    due.into_iter()
        .map(|(_, node)| {
            called.insert(node.id, now);
            (node.id, format!("{}:{}", node.addr, node.port))
        })
        .collect()
}

/// Returns the managers that were given up, except those whose address another node has now. Pure.
fn former(state: &State) -> Vec<(NodeId, Former)> {
    let Some(cluster) = state.cluster() else {
        return Vec::new();
    };
    // The manager's own entry may still be there until its leases are over.
    let is_taken = |by_other_than: NodeId, addr: &str| {
        let mut nodes = state.nodes().values();
        nodes.any(|node| node.id != by_other_than && format!("{}:{}", node.addr, node.port) == addr)
    };
    let former = cluster.recovery.former.iter();
    former
        .filter(|(id, former)| !is_taken(**id, &former.addr))
        .map(|(id, former)| (*id, former.clone()))
        .collect()
}

/// Runs until it is stopped.
pub async fn run(
    handle: Handle,
    dialer: Dialer,
    overview: Arc<Overview>,
    me: NodeId,
    stop: CancellationToken,
) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = calls(&handle, &dialer, &overview, me) => {}
        () = tell_former(&handle, &dialer) => {}
    }
}

async fn tell_former(handle: &Handle, dialer: &Dialer) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut said = BTreeSet::new();
    loop {
        ticks.tick().await;
        let former = handle.read(former);
        if former.is_empty() {
            continue;
        }
        let managers: Vec<RaftPeer> = handle
            .managers()
            .into_iter()
            .map(|manager| RaftPeer {
                node_id: convert::id_bytes(manager.peer.node_id.0),
                addr: manager.peer.addr,
            })
            .collect();
        let told = join_all(former.into_iter().map(|(node, former)| {
            let request = GoneOnRequest {
                managers: managers.clone(),
                restored_ms: former.restored_at.map_or(0, |at| now().since_ms(at).max(1)),
            };
            async move {
                let mut client = RaftClient::new(dialer.former(&former.addr, node));
                let told = timeout(FORMER_BOUND, client.gone_on(request)).await;
                (node, former.addr, told)
            }
        }));
        for (node, addr, told) in told.await {
            // Most are off, or know it already.
            let Ok(Err(status)) = told else { continue };
            let is_rival = is_for_good(&status);
            if (is_rival || status.code() == Code::FailedPrecondition) && said.insert(node) {
                tracing::error!(%node, addr, "a removed manager refuses to stop: {}", status.message());
                if is_rival {
                    tracing::error!(
                        "it has also removed this manager, so there are two clusters now: end one with {} on its managers",
                        Command::leave_force()
                    );
                }
            }
        }
    }
}

async fn calls(handle: &Handle, dialer: &Dialer, overview: &Overview, me: NodeId) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut called = BTreeMap::new();
    // Most nodes find a new leader by themselves at once, so the first round skips them.
    let mut is_first = true;
    loop {
        ticks.tick().await;
        let due = handle.read(|state| {
            let has_session = |node| is_first || overview.is_there(node);
            due(state, has_session, &mut called, me, Instant::now())
        });
        is_first = false;
        let managers = managers(handle);
        join_all(due.into_iter().map(|(node, addr)| {
            let request = NoteManagersRequest {
                managers: managers.clone(),
            };
            async move {
                let mut client = MachineClient::new(dialer.node(&addr, node));
                match timeout(BOUND, client.note_managers(request)).await {
                    Ok(Ok(_)) => tracing::info!(%node, addr, "sent the managers' addresses to a node without a session"),
                    // Most nodes that are down are off.
                    Ok(Err(status)) => tracing::trace!(%node, addr, "not told: {}", status.message()),
                    Err(_) => tracing::trace!(%node, addr, "not told: no answer"),
                }
            }
        }))
        .await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node, state_of};
    use api::model::NodeStatus;
    use api::state::Op;

    fn set(state: &mut State, id: u128, to: NodeState) {
        let status = NodeStatus {
            state: to,
            ..NodeStatus::default()
        };
        apply(
            state,
            vec![Op::SetNodeStatus {
                id: NodeId(id),
                status,
                description: None,
                addr: None,
            }],
        );
    }

    #[test]
    fn former_managers_are_called_unless_another_node_has_their_address() {
        let mut state = crate::testing::cluster_state();
        let nodes = [2, 3].map(|n| Op::CreateNode(Box::new(node(n, &format!("node{n}")))));
        apply(&mut state, nodes.into());
        let addr = |n: u128| {
            let node = &state.nodes()[&NodeId(n)];
            format!("{}:{}", node.addr, node.port)
        };
        // Node 2 may still hold a lease. Node 3 has the address that manager 4 had.
        let former = [(2, addr(2)), (4, addr(3)), (5, "192.0.2.99:2377".into())];
        let mut changed = (**state.cluster().unwrap()).clone();
        changed.recovery.former = former
            .iter()
            .cloned()
            .map(|(n, addr)| {
                (
                    NodeId(n),
                    api::model::Former {
                        addr,
                        until: api::model::Timestamp(9),
                        restored_at: None,
                    },
                )
            })
            .collect();
        let set = Op::UpdateCluster {
            at_revision: changed.meta.revision,
            cluster: Box::new(changed),
        };
        apply(&mut state, vec![set]);
        let called = super::former(&state);
        let called: Vec<_> = called.into_iter().map(|(id, _)| id.0).collect();
        assert_eq!(called, [2, 5]);
    }

    #[test]
    fn nodes_without_a_session_are_called_until_they_connect() {
        let nodes = (1..=3).map(|n| Op::CreateNode(Box::new(node(n, &format!("node{n}")))));
        let mut state = state_of(nodes.collect());
        (1..=3).for_each(|n| set(&mut state, n, NodeState::Ready));
        let (now, mut called) = (Instant::now(), BTreeMap::new());
        let mut due = |there: u128| {
            let due = due(&state, |node| node.0 == there, &mut called, NodeId(1), now);
            due.into_iter().map(|(id, _)| id.0).collect::<Vec<_>>()
        };
        assert_eq!((due(2), due(2), due(3)), (vec![3], vec![3], vec![2]));
    }

    #[test]
    fn nodes_that_are_down_are_called_periodically_in_turn() {
        let many = AT_ONCE as u128 + 4;
        let nodes = (1..=many).map(|n| Op::CreateNode(Box::new(node(n, &format!("node{n}")))));
        let mut state = state_of(nodes.collect());
        let (begin, me) = (Instant::now(), NodeId(1));
        let mut called = BTreeMap::new();
        let mut at = |state: &State, ms| {
            let due = due(
                state,
                |_| true,
                &mut called,
                me,
                begin + Duration::from_millis(ms),
            );
            due.into_iter().map(|(id, _)| id.0).collect::<Vec<_>>()
        };
        for n in 1..=many {
            set(&mut state, n, NodeState::Ready);
        }
        assert!(at(&state, 0).is_empty());
        for n in 1..=many {
            set(&mut state, n, NodeState::Down);
        }
        let first = at(&state, 0);
        assert_eq!(first, (2..2 + AT_ONCE as u128).collect::<Vec<_>>());
        assert_eq!(at(&state, 2_000), (18..=many).collect::<Vec<_>>());
        assert!(at(&state, 4_000).is_empty());
        assert_eq!(at(&state, 10_000), first);
        // A node that came back and went down again starts anew.
        set(&mut state, 2, NodeState::Ready);
        assert!(at(&state, 11_000).is_empty());
        set(&mut state, 2, NodeState::Down);
        assert_eq!(at(&state, 11_500), [2]);
    }
}
