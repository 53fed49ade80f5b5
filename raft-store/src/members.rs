//! The managers: their state, their addresses, and which of them can be removed.

use crate::error::{ProposeError, stopped};
use crate::handle::Handle;
use crate::types::{LogId, Peer, TypeConfig, index_or_zero};
use api::message;
use api::model::NodeId;
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftMetrics, RaftState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A manager counts as unreachable when its last answer is older than this.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// State of a manager in the view of another one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ManagerState {
    /// Node and address.
    pub peer: Peer,
    /// True for a voting manager. A new one doesn't vote until it has caught up.
    pub voter: bool,
    /// True for the leader.
    pub leader: bool,
    /// Number of log entries that the manager is behind. Always 0 in the view of a follower.
    pub lag: u64,
    /// True if the manager answers the leader. Always true in the view of a follower.
    pub reachable: bool,
}

/// Returns how many entries a manager is behind this one, which leads. `matched` is the last entry that both have.
pub(crate) fn lag(metrics: &RaftMetrics<TypeConfig>, matched: Option<&LogId>) -> u64 {
    metrics
        .last_log_index
        .unwrap_or(0)
        .saturating_sub(index_or_zero(matched))
}

/// Lists the managers. A manager is reachable if its last answer is younger than `silence_max`.
fn managers(metrics: &RaftMetrics<TypeConfig>, silence_max: Duration) -> Vec<ManagerState> {
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    metrics
        .membership_config
        .nodes()
        .map(|(id, peer)| {
            let matched = metrics.replication.as_ref().and_then(|all| all.get(id));
            let heartbeat = metrics.heartbeat.as_ref().and_then(|all| all.get(id));
            let own = *id == metrics.id;
            ManagerState {
                peer: peer.clone(),
                voter: voters.contains(id),
                leader: metrics.current_leader == Some(*id),
                lag: matched
                    .filter(|_| !own)
                    .map_or(0, |matched| lag(metrics, matched.as_ref())),
                reachable: match heartbeat {
                    Some(answered) if !own => answered
                        .as_ref()
                        .is_some_and(|at| at.elapsed() < silence_max),
                    _ => true,
                },
            }
        })
        .collect()
}

/// Returns whether this manager leads, and some voter has not answered it since it became the leader.
fn awaits_first_answer(metrics: &RaftMetrics<TypeConfig>) -> bool {
    let Some(heartbeats) = &metrics.heartbeat else {
        return false;
    };
    let mut others = metrics
        .membership_config
        .voter_ids()
        .filter(|id| *id != metrics.id);
    others.any(|id| !matches!(heartbeats.get(&id), Some(Some(_))))
}

/// Checks that the managers that remain without `removed` have a reachable majority.
fn check_remaining(all: &[ManagerState], removed: NodeId) -> Result<(), ProposeError> {
    let rest = || all.iter().filter(|m| m.voter && m.peer.node_id != removed);
    let (voters, reached) = (rest().count(), rest().filter(|m| m.reachable).count());
    if voters == 0 {
        return Err(ProposeError::Unavailable(
            message!(
                "this is the last manager: the cluster's state would be lost with it";
                "make another node one first ({command})" => any_node_promote()
            )
            .to_string(),
        ));
    }
    if reached * 2 <= voters {
        return Err(ProposeError::Unavailable(format!(
            "of the {voters} managers that would remain only {reached} can be reached, which is no majority; bring the others back, or remove those first"
        )));
    }
    Ok(())
}

impl Handle {
    /// Lists the managers.
    #[must_use]
    pub fn managers(&self) -> Vec<ManagerState> {
        managers(&self.raft.metrics().borrow_watched(), SILENCE_MAX)
    }

    /// Lists the managers in this manager's log, itself included. Unlike [`Handle::managers`] it is complete right
    /// after the start. Empty once Raft has stopped.
    pub async fn peers(&self) -> Vec<Peer> {
        let read = |state: &RaftState<TypeConfig>| {
            let nodes = state.membership_state.effective().nodes();
            nodes.map(|(_, peer)| peer.clone()).collect()
        };
        self.read_raft_state(read).await.unwrap_or_default()
    }

    /// Returns the address of each manager. A reported address takes precedence over the membership's.
    #[must_use]
    pub fn manager_addresses(&self) -> BTreeMap<NodeId, String> {
        let own = self.own.node_id;
        let all = self.addresses.all();
        let mut addresses: BTreeMap<NodeId, String> = all
            .into_values()
            .map(|peer| (peer.node_id, peer.addr))
            .collect();
        // For this manager only the membership counts: the report may be its own.
        for manager in self.managers() {
            if manager.peer.node_id == own {
                addresses.insert(own, manager.peer.addr);
            }
        }
        addresses
    }

    /// Uses the address that another manager reports for itself, until the membership changes its entry. Ignores nodes
    /// that are no managers.
    pub fn report_address(&self, node: NodeId, addr: String) {
        let known = self.managers();
        let Some(known) = known.iter().find(|m| m.peer.node_id == node) else {
            return;
        };
        if node == self.own.node_id {
            return;
        }
        let id = node.raft_id();
        match known.peer.addr == addr {
            true => self.addresses.forget_report(id),
            false => self.addresses.report(
                id,
                Peer {
                    node_id: node,
                    addr,
                },
            ),
        }
    }

    /// Returns whether no other manager is known. True also before this manager belongs to a cluster.
    pub(crate) fn has_no_peers(&self) -> bool {
        self.managers()
            .iter()
            .all(|m| m.peer.node_id == self.own.node_id)
    }

    /// Returns whether this manager is the only one of a cluster.
    pub(crate) fn is_only_voter(&self) -> bool {
        matches!(&self.managers()[..], [one] if one.voter && one.peer.node_id == self.own.node_id)
    }

    /// Returns the log index of the last change of the managers in this manager's log.
    #[must_use]
    pub fn membership_index(&self) -> u64 {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        index_or_zero(metrics.membership_config.log_id().as_ref())
    }

    /// Waits until this manager is a voter in the membership of that log index or a later one.
    pub async fn wait_until_voter(&self, membership_index: u64) {
        let mut metrics = self.raft.metrics();
        loop {
            let own = self.own.node_id.raft_id();
            let is_voter = {
                let now = metrics.borrow_watched();
                let known = now.membership_config.log_id().as_ref().map(|log| log.index);
                known >= Some(membership_index)
                    && now.membership_config.voter_ids().any(|id| id == own)
            };
            if is_voter {
                return;
            }
            if metrics.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Checks that a node can be removed from the managers now. The remaining ones have to answer a new heartbeat,
    /// because an earlier answer may come from a manager that was lost a moment ago. This waits for them up to 2 s.
    ///
    /// # Errors
    /// When it is the last manager, or the remaining ones would have no majority.
    pub async fn check_removal(&self, node: NodeId) -> Result<(), ProposeError> {
        let started = Instant::now();
        let end = started + SILENCE_MAX;
        let mut metrics = self.raft.metrics();
        if let Err(error) = self.raft.trigger().heartbeat().await {
            return Err(stopped(error));
        }
        loop {
            let checked = {
                let now = metrics.borrow_watched();
                let check = |silence_max| {
                    let all = managers(&now, silence_max);
                    match all.iter().find(|m| m.peer.node_id == node) {
                        Some(known) if known.voter => check_remaining(&all, node),
                        _ => Ok(()),
                    }
                };
                let by_earlier_answers = check(SILENCE_MAX);
                if by_earlier_answers.is_err() && !awaits_first_answer(&now) {
                    return by_earlier_answers;
                }
                check(started.elapsed())
            };
            if checked.is_ok() {
                return checked;
            }
            match timeout_at(end, metrics.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return Err(stopped(error)),
                Err(_) => return checked,
            }
        }
    }
}

#[cfg(test)]
#[path = "members_tests.rs"]
mod tests;
