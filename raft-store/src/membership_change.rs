//! Changes of the managers: adding, removing, and passing on leadership.
//!
//! A change goes through a joint configuration, which needs a majority of both the old and the new managers. If its
//! leader is lost in between, the next leader finishes the change.

use crate::error::{ProposeError, stopped, write_failed};
use crate::handle::Handle;
use crate::members::lag;
use crate::propose::RETRY_INTERVAL;
use crate::types::Peer;
use api::model::NodeId;
use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Time limit for a majority to confirm a change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for the first answer of a new manager.
const REACH_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for each step in which a new manager catches up. A whole snapshot is one step.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(120);
/// Most entries that a new manager may be behind when it becomes a voter.
const LAG_MAX: u64 = 100;
/// Time between two tries to finish an interrupted change.
const FINISH_INTERVAL: Duration = Duration::from_secs(1);

impl Handle {
    /// Makes a node a manager: first a learner, then a voter once it has caught up. For a manager, it changes the
    /// address. A node that doesn't catch up is removed again.
    ///
    /// # Errors
    /// When this manager doesn't lead, no majority answers, or the new one can't be reached.
    pub async fn add_manager(&self, node: NodeId, addr: String) -> Result<(), ProposeError> {
        let _one_at_a_time = self.membership_lock.lock().await;
        self.finish_interrupted_change().await?;
        let (id, peer) = (
            node.raft_id(),
            Peer {
                node_id: node,
                addr,
            },
        );
        let nodes = BTreeMap::from([(id, peer.clone())]);
        let metrics = self.raft.metrics().borrow_watched().clone();
        let is_new = match metrics.membership_config.get_node(&id) {
            None => {
                self.change_members(ChangeMembers::AddNodes(nodes)).await?;
                true
            }
            Some(known) if known.node_id != node => {
                let text = format!(
                    "node {node} would have the Raft id of node {}; remove one of them",
                    known.node_id
                );
                return Err(ProposeError::Unavailable(text));
            }
            Some(known) => {
                if *known != peer {
                    // The change itself may need this manager for its majority.
                    self.addresses.report(id, peer.clone());
                    let changed = self.change_members(ChangeMembers::SetNodes(nodes)).await;
                    self.addresses.forget_report(id);
                    changed?;
                }
                false
            }
        };
        if metrics
            .membership_config
            .voter_ids()
            .any(|voter| voter == id)
        {
            return Ok(());
        }
        let added = match self.wait_until_caught_up(id, &peer).await {
            Ok(()) => {
                self.change_members(ChangeMembers::AddVoterIds(BTreeSet::from([id])))
                    .await
            }
            Err(error) => Err(error),
        };
        if added.is_err() && is_new {
            // Removes the learner. Raft refuses this if the node has become a voter after all.
            if let Err(error) = self
                .change_members(ChangeMembers::RemoveNodes(BTreeSet::from([id])))
                .await
            {
                tracing::warn!(%peer, %error, "can't remove a new manager that did not catch up");
            }
        }
        added
    }

    /// Waits until a learner has almost all entries of this manager.
    async fn wait_until_caught_up(&self, id: u64, peer: &Peer) -> Result<(), ProposeError> {
        let mut metrics = self.raft.metrics();
        let started = Instant::now();
        let (mut last_matched, mut progressed_at) = (None, started);
        loop {
            let (matched, has_answered) = {
                let now = metrics.borrow_watched();
                let Some(all) = &now.replication else {
                    let leader = self.leadership().borrow().leader.clone();
                    return Err(ProposeError::NotLeader { leader });
                };
                let matched = all.get(&id).copied().flatten();
                if matched.is_some() && lag(&now, matched.as_ref()) <= LAG_MAX {
                    return Ok(());
                }
                (
                    matched,
                    now.heartbeat
                        .as_ref()
                        .and_then(|all| all.get(&id))
                        .is_some_and(Option::is_some),
                )
            };
            if matched != last_matched {
                (last_matched, progressed_at) = (matched, Instant::now());
            }
            let end = match has_answered || matched.is_some() {
                true => progressed_at + CATCH_UP_TIMEOUT,
                false => started + REACH_TIMEOUT,
            };
            match timeout_at(end, metrics.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => return Err(stopped(error)),
                Err(_) => {
                    let text = format!(
                        "manager {peer} can't be reached, or does not catch up; it was not added"
                    );
                    return Err(ProposeError::Unavailable(text));
                }
            }
        }
    }

    /// Removes a node from the managers. Does nothing for a node that is no manager.
    ///
    /// # Errors
    /// When it is the last manager, the remaining ones would have no majority, this manager doesn't lead, or no
    /// majority answers.
    pub async fn remove_manager(&self, node: NodeId) -> Result<(), ProposeError> {
        // Also checked before the lock, so that other changes don't wait for unreachable managers.
        self.check_removal(node).await?;
        let _one_at_a_time = self.membership_lock.lock().await;
        self.finish_interrupted_change().await?;
        let id = node.raft_id();
        let all = self.managers();
        let Some(known) = all.iter().find(|m| m.peer.node_id == node) else {
            return Ok(());
        };
        if known.voter {
            // Another manager may have been lost while this call waited for the lock.
            self.check_removal(node).await?;
            // Removes it completely, instead of keeping it as a learner.
            self.change_members(ChangeMembers::RemoveVoters(BTreeSet::from([id])))
                .await
        } else {
            self.change_members(ChangeMembers::RemoveNodes(BTreeSet::from([id])))
                .await
        }
    }

    /// Asks another manager to take over leadership. Returns before it does; see [`Handle::leadership`].
    ///
    /// # Errors
    /// When this manager doesn't lead, the other one can't, or Raft has stopped.
    pub async fn transfer_leadership(&self, to: NodeId) -> Result<(), ProposeError> {
        let now = self.leadership().borrow().clone();
        if !now.own {
            return Err(ProposeError::NotLeader { leader: now.leader });
        }
        if to == self.own.node_id {
            return Ok(());
        }
        if !self
            .managers()
            .iter()
            .any(|m| m.voter && m.peer.node_id == to)
        {
            return Err(ProposeError::Unavailable(format!(
                "node {to} can't lead: it is no voting manager"
            )));
        }
        self.raft
            .trigger()
            .transfer_leader(to.raft_id())
            .await
            .map_err(stopped)
    }

    async fn change_members(&self, change: ChangeMembers<u64, Peer>) -> Result<(), ProposeError> {
        let end = Instant::now() + CHANGE_TIMEOUT;
        loop {
            let changed = self.raft.change_membership(change.clone(), false);
            let Ok(changed) = timeout_at(end, changed).await else {
                return Err(ProposeError::Unavailable(format!(
                    "no majority of the managers confirmed the change of managers within {} s; it may still be made",
                    CHANGE_TIMEOUT.as_secs()
                )));
            };
            match changed {
                Ok(response) => {
                    // Waits until `Handle::managers` shows the change.
                    let shown = self
                        .raft
                        .wait(Some(end.saturating_duration_since(Instant::now())));
                    let shown = shown.metrics(
                        |m| *m.membership_config.log_id() >= Some(response.log_id),
                        "the change of the managers",
                    );
                    if let Err(error) = shown.await {
                        tracing::debug!(%error, "the list of managers is late");
                    }
                    return Ok(());
                }
                // An earlier change, or a new leader's first entry, is not committed yet.
                Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_)
                    | ChangeMembershipError::UncommittedLeaderLog(_),
                ))) if Instant::now() + RETRY_INTERVAL < end => sleep(RETRY_INTERVAL).await,
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                    self.wait_for_leader(forward, end).await?;
                }
                Err(error) => return Err(write_failed(error)),
            }
        }
    }

    /// Returns whether this manager leads and the membership is a joint configuration.
    fn has_unfinished_change(&self) -> bool {
        let servers = self.raft.server_metrics();
        let servers = servers.borrow_watched();
        let membership = servers.membership_config.membership();
        membership.get_joint_config().len() > 1 && servers.current_leader == Some(servers.id)
    }

    /// Finishes a change that an earlier leader left in its joint configuration. The caller holds `membership_lock`.
    async fn finish_interrupted_change(&self) -> Result<(), ProposeError> {
        if self.has_unfinished_change() {
            tracing::info!("finishing an interrupted change of the managers");
            self.change_members(ChangeMembers::AddVoterIds(BTreeSet::new()))
                .await?;
        }
        Ok(())
    }

    /// Finishes interrupted changes until Raft stops.
    pub(crate) async fn finish_interrupted_changes(self) {
        // The other metrics change with each write.
        let mut servers = self.raft.server_metrics();
        loop {
            servers.borrow_and_update();
            if self.has_unfinished_change() {
                let finished = {
                    // A change in progress finishes by itself before it releases the lock.
                    let _one_at_a_time = self.membership_lock.lock().await;
                    self.finish_interrupted_change().await
                };
                if let Err(error) = finished {
                    tracing::debug!(%error, "can't finish a change of the managers yet");
                    sleep(FINISH_INTERVAL).await;
                    continue;
                }
            }
            if servers.changed().await.is_err() {
                return;
            }
        }
    }
}
