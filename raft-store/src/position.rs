//! Position of a manager's log, and the limits for a manager that has lost a part of it.
//!
//! Such a manager has forgotten entries and votes on which the others rely. Each majority that it belonged to has a member
//! among enough other managers, so their highest vote and newest entry are at least what it had.

use crate::handle::Handle;
use crate::types::{LogId, Peer, TypeConfig, Vote, index_or_zero};
use api::model::NodeId;
use openraft::RaftState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Position of a manager's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// Last vote.
    pub vote: Vote,
    /// Last entry.
    pub last_log: Option<LogId>,
    /// Index up to which the entries are committed and on disk. No crash and no leader takes them back.
    pub durable: u64,
    /// Managers that vote, according to this log.
    pub voters: Vec<Peer>,
    /// True if entries may be missing that the manager has confirmed.
    pub is_recovering: bool,
}

/// Least vote and last entry that a manager with a lost log has to assume for itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Floor {
    vote: Option<Vote>,
    last_log: Option<LogId>,
}

impl Floor {
    /// Returns the floor of manager `me` from the positions of others, or `None` if too few have answered.
    #[must_use]
    pub fn of(me: NodeId, others: &BTreeMap<NodeId, Position>) -> Option<Self> {
        let newest = others.values().max_by_key(|other| other.last_log)?;
        let is_me = |peer: &Peer| peer.node_id == me;
        if !others.values().flat_map(|it| &it.voters).any(is_me) {
            // A new manager has confirmed nothing.
            return newest.last_log.map(|_| Self::default());
        }
        let voters = newest.voters.iter().filter(|peer| !is_me(peer));
        let answers = Vec::from_iter(voters.map(|peer| others.get(&peer.node_id)));
        let intact = answers.iter().flatten().filter(|it| !it.is_recovering);
        // A majority needs half of the others, rounded up. If all have answered, there is no better log to wait for.
        let is_enough = intact.count() > answers.len() / 2 || answers.iter().all(Option::is_some);
        let votes = others.values().map(|other| other.vote);
        is_enough.then(|| Self {
            vote: votes.reduce(|a, b| if b > a { b } else { a }),
            last_log: newest.last_log,
        })
    }

    /// Returns true if the manager may accept entries that a leader sends with this vote.
    #[must_use]
    pub fn admits_leader(&self, vote: &Vote) -> bool {
        Some(*vote) >= self.vote
    }

    /// Returns true if the manager may vote for a candidate, which may be the manager itself.
    #[must_use]
    pub fn admits_candidate(&self, request: &openraft::raft::VoteRequest<TypeConfig>) -> bool {
        self.admits_leader(&request.vote) && request.last_log_id >= self.last_log
    }
}

impl Handle {
    /// Returns the position of this manager's log, or `None` once Raft has stopped.
    pub async fn position(&self, is_recovering: bool) -> Option<Position> {
        let flushed = self.raft.watch_log_progress().get();
        let flushed = flushed.and_then(|point| point.last_log_id);
        let durable = index_or_zero(flushed.min(self.applied()).as_ref());
        let read = move |state: &RaftState<TypeConfig>| {
            let members = state.membership_state.effective();
            let voters = members.voter_ids();
            Position {
                vote: *state.vote_ref(),
                last_log: state.log_ids.last().copied(),
                durable,
                voters: Vec::from_iter(voters.filter_map(|id| members.get_node(&id).cloned())),
                is_recovering,
            }
        };
        self.read_raft_state(read).await
    }

    /// Returns the index up to which another manager has confirmed committed entries to this one. 0 unless this one leads.
    #[must_use]
    pub fn confirmed_by(&self, node: NodeId) -> u64 {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let matched = now
            .replication
            .as_ref()
            .and_then(|all| *all.get(&node.raft_id())?);
        index_or_zero(matched.min(now.last_applied).as_ref())
    }

    /// Returns true if a leader's log has other entries than this manager has applied. Raft rules that out, and openraft doesn't
    /// check it. It happens if restored managers have formed a majority of their own.
    #[must_use]
    pub fn is_contradicted_by(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let entries = request.entries.iter().map(|entry| entry.log_id);
        let mut sent = request.prev_log_id.into_iter().chain(entries);
        // A deposed leader may have entries that were never committed.
        request.vote >= now.vote
            && now
                .last_applied
                .is_some_and(|applied| sent.any(|id| contradicts(id, applied)))
    }

    /// Returns true if this manager has applied all that it may have lost.
    #[must_use]
    pub fn has_reached(&self, floor: &Floor) -> bool {
        self.applied() >= floor.last_log
    }
}

/// Returns true if no log can have both entries, of which the first is not behind the second.
fn contradicts(sent: LogId, applied: LogId) -> bool {
    match sent.index.cmp(&applied.index) {
        Ordering::Less => sent > applied,
        Ordering::Equal => sent != applied,
        Ordering::Greater => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use openraft::raft::VoteRequest;
    use openraft::testing::log_id;

    const ME: NodeId = NodeId(1);

    #[test]
    fn a_leader_with_another_entry_than_an_applied_one_contradicts_it() {
        let id = |term, index| log_id::<TypeConfig>(term, 2, index);
        let sent = [(2, 4), (3, 5), (4, 6), (2, 6), (4, 4), (2, 5), (4, 5)];
        let found = sent.map(|(term, index)| contradicts(id(term, index), id(3, 5)));
        assert_eq!(found, [false, false, false, false, true, true, true]);
    }

    fn entry(index: u64) -> Option<LogId> {
        (index > 0).then(|| log_id::<TypeConfig>(1, 2, index))
    }

    /// Returns the floor among the managers 1 to `count`. An answer is a manager, its last index, and whether it recovers.
    fn floor(count: u128, answers: &[(u128, u64, bool)]) -> Option<Floor> {
        let peer = |id| Peer {
            node_id: NodeId(id),
            addr: String::new(),
        };
        let answers = answers.iter().map(|&(id, index, is_recovering)| {
            let position = Position {
                vote: Vote::new_committed(index, 2),
                last_log: entry(index),
                durable: index,
                voters: (1..=count).filter(|_| index > 0).map(peer).collect(),
                is_recovering,
            };
            (NodeId(id), position)
        });
        Floor::of(ME, &answers.collect())
    }

    #[test]
    fn a_manager_waits_for_a_member_of_each_majority_that_it_belonged_to() {
        let last = |count, answers: &[_]| floor(count, answers).map(|it| it.last_log);
        assert_eq!(last(3, &[]), None);
        // The third manager may be the only one that still has an acknowledged write.
        assert_eq!(last(3, &[(2, 5, false)]), None);
        assert_eq!(last(3, &[(2, 5, false), (3, 9, false)]), Some(entry(9)));
        assert_eq!(last(2, &[(2, 5, false)]), Some(entry(5)));
        assert_eq!(last(5, &[(2, 5, false), (3, 9, false)]), None);
        assert_eq!(last(5, &[(2, 5, false), (3, 9, false), (4, 7, true)]), None);
        assert!(last(5, &[(2, 5, false), (3, 9, false), (4, 7, false)]).is_some());
        // Two of three stores are lost.
        assert_eq!(last(3, &[(2, 0, true)]), None);
        assert_eq!(last(3, &[(2, 0, true), (3, 9, false)]), Some(entry(9)));
    }

    #[test]
    fn a_new_manager_has_no_limit() {
        assert_eq!(floor(0, &[(2, 5, false)]), Some(Floor::default()));
    }

    #[test]
    fn neither_an_older_log_nor_an_older_leader_is_accepted() {
        let floor = floor(3, &[(2, 5, false), (3, 9, false)]).unwrap();
        let candidate = |index| VoteRequest::new(Vote::new(10, 3), entry(index));
        assert!(floor.admits_candidate(&candidate(9)) && !floor.admits_candidate(&candidate(8)));
        assert!(floor.admits_leader(&Vote::new_committed(9, 2)));
        assert!(!floor.admits_leader(&Vote::new_committed(5, 2)));
    }
}
