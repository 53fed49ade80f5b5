//! Completes role and CA changes on the leader, one step at a time: removes demoted managers from the consensus, and an
//! old CA once no certificate depends on it. A new leader continues from the state. A leader whose clock is wrong gives way.

use crate::ca::laggards;
use crate::lost_log::LostLog;
use crate::raft_rpc::hand_over;
use api::model::{NodeId, Role};
use api::state::{Op, State, Transaction};
use raft_store::{Handle, ManagerState};
use rpc::certificate::BACKDATED_MS;
use rpc::now;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval, sleep};
use tokio_util::sync::CancellationToken;

/// Interval of the checks.
const TICK: Duration = Duration::from_millis(250);
/// Pause after a failed step.
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// This manager was demoted or has a wrong clock: transfer the lead.
    HandOver,
    /// Remove this manager from the consensus.
    LetGo(NodeId),
    /// Remove the old root: all certificates are signed by the new one.
    ForgetRoot,
}

/// Returns the next step, if there is one. Pure.
fn next(state: &State, managers: &[ManagerState], me: NodeId) -> Option<Step> {
    // A manager that left by force may still be a voter.
    let demoted = |manager: &&ManagerState| {
        let node = state.nodes().get(&manager.peer.node_id);
        node.is_none_or(|node| node.spec.role == Role::Worker)
    };
    let stays = |manager: &ManagerState| manager.voter && !demoted(&manager);
    if managers.iter().any(stays) {
        // The leader comes last, since it removes the others.
        let other = managers
            .iter()
            .filter(|manager| manager.peer.node_id != me)
            .find(demoted);
        if let Some(manager) = other {
            return Some(Step::LetGo(manager.peer.node_id));
        }
        if managers
            .iter()
            .filter(|manager| manager.peer.node_id == me)
            .any(|manager| demoted(&manager))
        {
            return Some(Step::HandOver);
        }
    }
    let replacing = state.cluster().is_some_and(|c| c.retiring.is_some());
    (replacing && laggards(state).is_empty()).then_some(Step::ForgetRoot)
}

/// Returns true if most of the managers agree on a time that is too far from this one's for new certificates to be
/// valid. `offsets` has the milliseconds by which the other clocks are ahead. Pure.
fn is_outvoted(offsets: &[i64], managers: usize) -> bool {
    let agreeing = |with: i64| {
        offsets
            .iter()
            .filter(move |it| it.abs_diff(with) < BACKDATED_MS / 2)
    };
    let mut far = offsets.iter().filter(|it| it.unsigned_abs() > BACKDATED_MS);
    far.any(|offset| agreeing(*offset).count() > managers / 2)
}

/// Runs until it is stopped.
pub async fn run(handle: Handle, me: NodeId, log: &LostLog, stop: CancellationToken) {
    tokio::select! {
        () = stop.cancelled() => {}
        () = steps(&handle, me, log) => {}
    }
}

async fn steps(handle: &Handle, me: NodeId, log: &LostLog) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let managers = handle.managers();
        let gives_way = is_outvoted(&log.clock_offsets(), managers.len()).then_some(Step::HandOver);
        let Some(step) = handle
            .read(|state| next(state, &managers, me))
            .or(gives_way)
        else {
            continue;
        };
        tracing::debug!(?step, "upkeep");
        if let Err(why) = take(handle, me, &step).await {
            tracing::warn!(
                ?step,
                "a change of roles or of the CA is not complete, trying again: {why}"
            );
            sleep(PAUSE).await;
        }
    }
}

async fn take(handle: &Handle, me: NodeId, step: &Step) -> Result<(), String> {
    match step {
        Step::HandOver => hand_over(handle, me)
            .await
            .map_err(|status| status.message().to_owned()),
        Step::LetGo(node) => handle
            .remove_manager(*node)
            .await
            .map_err(|error| error.to_string()),
        Step::ForgetRoot => {
            let Some(mut cluster) = handle.read(|state| state.cluster().cloned()) else {
                return Ok(());
            };
            let at_revision = cluster.meta.revision;
            std::sync::Arc::make_mut(&mut cluster).retiring = None;
            let ops = vec![Op::UpdateCluster {
                cluster: Box::new((*cluster).clone()),
                at_revision,
            }];
            // A node that joined meanwhile already has a certificate of the new root.
            handle
                .propose(Transaction { at: now(), ops })
                .await
                .map_err(|error| error.to_string())?;
            tracing::info!("the old CA was removed: each node has a certificate of the new one");
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, state_of};
    use raft_store::Peer;

    #[test]
    fn a_leader_gives_way_only_to_a_majority_of_clocks() {
        const DAY: i64 = 86_400_000;
        assert!(is_outvoted(&[-DAY, -DAY + 900], 3));
        assert!(!is_outvoted(&[-DAY, 0], 3) && !is_outvoted(&[-DAY, DAY], 3));
        assert!(!is_outvoted(&[DAY], 2) && !is_outvoted(&[60_000, 60_000], 3));
    }

    #[test]
    fn a_voter_without_a_node_is_removed() {
        let nodes = [1, 2].map(|n| {
            let mut node = node(n, &format!("node{n}"));
            node.spec.role = Role::Manager;
            Op::CreateNode(Box::new(node))
        });
        let state = state_of(nodes.into());
        let managers = |ids: &[u128]| -> Vec<ManagerState> {
            let manager = |id: &u128| ManagerState {
                peer: Peer {
                    node_id: NodeId(*id),
                    addr: format!("192.0.2.{id}:2377"),
                },
                voter: true,
                leader: *id == 1,
                reachable: true,
                lag: 0,
            };
            ids.iter().map(manager).collect()
        };
        assert_eq!(next(&state, &managers(&[1, 2]), NodeId(1)), None);
        // Node 3 left by force while there was no majority to remove it.
        let step = next(&state, &managers(&[1, 2, 3]), NodeId(1));
        assert_eq!(step, Some(Step::LetGo(NodeId(3))));
    }
}
