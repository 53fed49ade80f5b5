//! Conversion between openraft's messages and protobuf. Invalid messages are errors and never cause a panic.

use crate::types::{
    Entry, LogId, Peer, Proposal, SnapshotMeta, StoredMembership, TypeConfig, Vote,
};
use api::convert;
use api::proto;
use openraft::entry::RaftEntry;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{EntryPayload, Membership};
use std::collections::{BTreeMap, BTreeSet};

/// Version of the messages between managers, log entries included. A manager refuses others with a newer version.
pub const VERSION: u32 = 1;

type LeaderId = <Vote as openraft::vote::RaftVote>::LeaderId;

/// Error of a message that can't be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}: {field} {problem}")]
pub struct WireError {
    message: &'static str,
    field: &'static str,
    problem: String,
}

fn absent(message: &'static str, field: &'static str) -> WireError {
    WireError {
        message,
        field,
        problem: "is missing".into(),
    }
}

/// Encodes a log id.
#[must_use]
pub fn log_id(id: &LogId) -> proto::LogId {
    let leader = proto::LeaderId {
        term: id.leader_id.term,
        node: id.leader_id.node_id,
    };
    proto::LogId {
        leader: Some(leader),
        index: id.index,
    }
}

/// Decodes a log id.
///
/// # Errors
/// When the leader is missing.
pub fn read_log_id(id: &proto::LogId) -> Result<LogId, WireError> {
    let leader = id.leader.ok_or_else(|| absent("log id", "leader"))?;
    Ok(LogId {
        leader_id: LeaderId {
            term: leader.term,
            node_id: leader.node,
        },
        index: id.index,
    })
}

fn maybe_log_id(id: Option<&proto::LogId>) -> Result<Option<LogId>, WireError> {
    id.map(read_log_id).transpose()
}

/// Encodes a vote.
#[must_use]
pub fn vote(vote: &Vote) -> proto::RaftVote {
    let leader = proto::LeaderId {
        term: vote.leader_id.term,
        node: vote.leader_id.node_id,
    };
    proto::RaftVote {
        leader: Some(leader),
        committed: vote.committed,
    }
}

/// Decodes a vote.
///
/// # Errors
/// When the vote or its leader is missing.
pub fn read_vote(vote: Option<&proto::RaftVote>) -> Result<Vote, WireError> {
    let vote = vote.ok_or_else(|| absent("vote", "vote"))?;
    let leader = vote.leader.ok_or_else(|| absent("vote", "leader"))?;
    Ok(Vote {
        leader_id: LeaderId {
            term: leader.term,
            node_id: leader.node,
        },
        committed: vote.committed,
    })
}

/// Encodes the position of a log. The other fields of the report stay empty.
#[must_use]
pub fn position(position: &crate::Position) -> proto::LogReport {
    let voters = position.voters.iter().map(|peer| proto::RaftPeer {
        node_id: convert::id_bytes(peer.node_id.0),
        addr: peer.addr.clone(),
    });
    proto::LogReport {
        vote: Some(vote(&position.vote)),
        last_log: position.last_log.as_ref().map(log_id),
        durable: position.durable,
        voters: voters.collect(),
        is_recovering: position.is_recovering,
        ..proto::LogReport::default()
    }
}

/// Decodes the position of a log.
///
/// # Errors
/// When a part is missing or invalid.
pub fn read_position(report: &proto::LogReport) -> Result<crate::Position, WireError> {
    Ok(crate::Position {
        vote: read_vote(report.vote.as_ref())?,
        last_log: maybe_log_id(report.last_log.as_ref())?,
        durable: report.durable,
        voters: report
            .voters
            .iter()
            .map(read_peer)
            .collect::<Result<_, _>>()?,
        is_recovering: report.is_recovering,
    })
}

fn read_peer(peer: &proto::RaftPeer) -> Result<Peer, WireError> {
    let node_id = convert::node_id(&peer.node_id).map_err(|error| WireError {
        message: "membership",
        field: "node id",
        problem: error.to_string(),
    })?;
    let addr = peer.addr.clone();
    Ok(Peer { node_id, addr })
}

fn membership(membership: &Membership<u64, Peer>) -> proto::Membership {
    proto::Membership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|set| proto::VoterSet {
                ids: set.iter().copied().collect(),
            })
            .collect(),
        nodes: membership
            .nodes()
            .map(|(id, peer)| {
                let node_id = convert::id_bytes(peer.node_id.0);
                (
                    *id,
                    proto::RaftPeer {
                        node_id,
                        addr: peer.addr.clone(),
                    },
                )
            })
            .collect(),
    }
}

fn read_membership(message: &proto::Membership) -> Result<Membership<u64, Peer>, WireError> {
    let invalid = |field, problem: String| WireError {
        message: "membership",
        field,
        problem,
    };
    let configs: Vec<BTreeSet<u64>> = message
        .configs
        .iter()
        .map(|set| set.ids.iter().copied().collect())
        .collect();
    let nodes = message
        .nodes
        .iter()
        .map(|(id, peer)| Ok((*id, read_peer(peer)?)))
        .collect::<Result<BTreeMap<_, _>, WireError>>()?;
    if configs.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    Membership::new(configs, nodes).map_err(|e| invalid("configuration", e.to_string()))
}

/// Encodes a log entry.
#[must_use]
pub fn entry(entry: &Entry) -> proto::Entry {
    use proto::entry::Payload;
    let payload = match &entry.payload {
        EntryPayload::Blank => Payload::Blank(proto::Blank {}),
        EntryPayload::Normal(proposal) => Payload::Transaction(proposal.0.clone()),
        EntryPayload::Membership(m) => Payload::Membership(membership(m)),
    };
    proto::Entry {
        id: Some(log_id(&entry.log_id())),
        payload: Some(payload),
    }
}

/// Decodes a log entry.
///
/// # Errors
/// When a field is missing or invalid.
pub fn read_entry(message: &proto::Entry) -> Result<Entry, WireError> {
    use proto::entry::Payload;
    let id = read_log_id(message.id.as_ref().ok_or_else(|| absent("entry", "id"))?)?;
    let payload = match message
        .payload
        .as_ref()
        .ok_or_else(|| absent("entry", "payload"))?
    {
        Payload::Blank(_) => EntryPayload::Blank,
        Payload::Transaction(bytes) => EntryPayload::Normal(Proposal(bytes.clone())),
        Payload::Membership(m) => EntryPayload::Membership(read_membership(m)?),
    };
    Ok(Entry::new(id, payload))
}

/// Encodes a request to append entries.
#[must_use]
pub fn append_request(request: &AppendEntriesRequest<TypeConfig>) -> proto::AppendEntriesRequest {
    proto::AppendEntriesRequest {
        vote: Some(vote(&request.vote)),
        prev: request.prev_log_id.as_ref().map(log_id),
        entries: request.entries.iter().map(entry).collect(),
        leader_commit: request.leader_commit.as_ref().map(log_id),
    }
}

/// Decodes a request to append entries.
///
/// # Errors
/// When a field is missing or invalid.
pub fn read_append_request(
    message: &proto::AppendEntriesRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, WireError> {
    Ok(AppendEntriesRequest {
        vote: read_vote(message.vote.as_ref())?,
        prev_log_id: maybe_log_id(message.prev.as_ref())?,
        entries: message
            .entries
            .iter()
            .map(read_entry)
            .collect::<Result<_, _>>()?,
        leader_commit: maybe_log_id(message.leader_commit.as_ref())?,
    })
}

/// Reply to a request to append entries. It names no log id that the request has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AppendReply {
    /// The manager has all entries of the request.
    Success,
    /// It has the entries up to this one.
    PartialSuccess(Option<LogIdOf<TypeConfig>>),
    /// It lacks the entry before them.
    Conflict,
    /// It follows this newer vote.
    HigherVote(VoteOf<TypeConfig>),
}

impl AppendReply {
    /// Returns the result of the request with this previous and this last log id, or `None` for a conflict before the first entry.
    #[must_use]
    pub fn result(
        self,
        prev: Option<LogIdOf<TypeConfig>>,
        last: Option<LogIdOf<TypeConfig>>,
    ) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(matching) => Ok(matching),
            Self::Conflict => Err(AppendError::Conflict {
                log_id: prev?,
                hint: None,
            }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// Encodes the reply to a request to append entries.
#[must_use]
pub fn append_reply(reply: &AppendResult<TypeConfig>) -> proto::AppendEntriesReply {
    use proto::append_entries_reply::Result as Wire;
    let result = match reply {
        Ok(_) => Wire::Success(proto::Blank {}),
        Err(AppendError::Conflict { log_id: _, hint: _ }) => Wire::Conflict(proto::Blank {}),
        Err(AppendError::HigherVote(higher)) => Wire::HigherVote(vote(higher)),
    };
    proto::AppendEntriesReply {
        result: Some(result),
    }
}

/// Decodes the reply to a request to append entries.
///
/// # Errors
/// When a field is missing.
pub fn read_append_reply(message: &proto::AppendEntriesReply) -> Result<AppendReply, WireError> {
    use proto::append_entries_reply::Result as Wire;
    Ok(
        match message
            .result
            .as_ref()
            .ok_or_else(|| absent("append reply", "result"))?
        {
            Wire::Success(_) => AppendReply::Success,
            Wire::Partial(partial) => {
                AppendReply::PartialSuccess(maybe_log_id(partial.matching.as_ref())?)
            }
            Wire::Conflict(_) => AppendReply::Conflict,
            Wire::HigherVote(higher) => AppendReply::HigherVote(read_vote(Some(higher))?),
        },
    )
}

/// Encodes a request for a vote.
#[must_use]
pub fn vote_request(request: &VoteRequest<TypeConfig>) -> proto::VoteRequest {
    proto::VoteRequest {
        confirmed: 0,
        vote: Some(vote(&request.vote)),
        last_log: request.last_log_id.as_ref().map(log_id),
        leader_transfer: request.leadership_transfer_from.is_some(),
        transfer_from: request.leadership_transfer_from.as_ref().map(vote),
    }
}

/// Decodes a request for a vote.
///
/// # Errors
/// When a field is missing.
pub fn read_vote_request(
    message: &proto::VoteRequest,
) -> Result<VoteRequest<TypeConfig>, WireError> {
    let mut request = VoteRequest::new(
        read_vote(message.vote.as_ref())?,
        maybe_log_id(message.last_log.as_ref())?,
    );
    request.leadership_transfer_from = message
        .transfer_from
        .as_ref()
        .map(|it| read_vote(Some(it)))
        .transpose()?;
    Ok(request)
}

/// Encodes the reply to a request for a vote.
#[must_use]
pub fn vote_reply(reply: &VoteResponse<TypeConfig>) -> proto::VoteReply {
    proto::VoteReply {
        vote: Some(vote(&reply.vote)),
        granted: reply.vote_granted,
        last_log: reply.last_log_id.as_ref().map(log_id),
    }
}

/// Decodes the reply to a request for a vote.
///
/// # Errors
/// When a field is missing.
pub fn read_vote_reply(message: &proto::VoteReply) -> Result<VoteResponse<TypeConfig>, WireError> {
    Ok(VoteResponse {
        vote: read_vote(message.vote.as_ref())?,
        vote_granted: message.granted,
        last_log_id: maybe_log_id(message.last_log.as_ref())?,
    })
}

/// Encodes the last log id and the membership of a snapshot.
#[must_use]
pub fn snapshot_meta(meta: &SnapshotMeta) -> proto::SnapshotMeta {
    proto::SnapshotMeta {
        last_log: meta.last_log_id.as_ref().map(log_id),
        membership_log: meta.last_membership.log_id().as_ref().map(log_id),
        membership: Some(membership(meta.last_membership.membership())),
    }
}

/// Decodes the last log id and the membership of a snapshot.
///
/// # Errors
/// When a field is missing or invalid.
pub fn read_snapshot_meta(message: &proto::SnapshotMeta) -> Result<SnapshotMeta, WireError> {
    let members = message
        .membership
        .as_ref()
        .ok_or_else(|| absent("snapshot", "membership"))?;
    Ok(SnapshotMeta {
        last_log_id: maybe_log_id(message.last_log.as_ref())?,
        last_membership: StoredMembership::new(
            maybe_log_id(message.membership_log.as_ref())?,
            read_membership(members)?,
        ),
    })
}

/// Encodes the reply to a snapshot.
#[must_use]
pub fn snapshot_reply(reply: &SnapshotResponse<TypeConfig>) -> proto::SnapshotReply {
    proto::SnapshotReply {
        vote: Some(vote(&reply.vote)),
    }
}

/// Decodes the reply to a snapshot.
///
/// # Errors
/// When a field is missing.
pub fn read_snapshot_reply(
    message: &proto::SnapshotReply,
) -> Result<SnapshotResponse<TypeConfig>, WireError> {
    Ok(SnapshotResponse::new(read_vote(message.vote.as_ref())?))
}

/// Encodes a request to take over leadership.
#[must_use]
pub fn transfer_request(
    request: &TransferLeaderRequest<TypeConfig>,
) -> proto::TransferLeaderRequest {
    proto::TransferLeaderRequest {
        from: Some(vote(request.from_leader())),
        to: *request.to_node_id(),
        last_log: request.last_log_id().map(log_id),
    }
}

/// Decodes a request to take over leadership.
///
/// # Errors
/// When a field is missing.
pub fn read_transfer_request(
    message: &proto::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, WireError> {
    let last_log = maybe_log_id(message.last_log.as_ref())?;
    Ok(TransferLeaderRequest::new(
        read_vote(message.from.as_ref())?,
        message.to,
        last_log,
    ))
}

#[cfg(test)]
#[path = "wire_tests.rs"]
mod tests;
