//! Server side of openraft's network.

use super::members;
use crate::ReplyStream;
use crate::address_announcer::AddressAnnouncer;
use crate::fence::Fence;
use crate::lost_log::Own;
use crate::quorum::Quorum;
use crate::raft_client::check_version;
use crate::upstream::is_gone_for_good;
use api::model::NodeId;
use api::proto::{self, SnapshotChunk, raft_server};
use api::{Streaming, message};
use futures_util::{Stream, StreamExt, stream};
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::storage::Snapshot;
use raft_store::{Floor, Handle, TypeConfig, wire};
use rpc::auth::{Caller, Origin};
use rpc::messages::refusal;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Response, Status};

/// Maximum number of managers in one message.
const MANAGERS_MAX: usize = 16;
/// Maximum size of a received snapshot, bytes.
const SNAPSHOT_MAX: u64 = 1 << 30;

/// Implementation of the service.
#[derive(Clone)]
pub(crate) struct RaftService {
    handle: Handle,
    me: AddressAnnouncer,
    fence: Fence,
    stop: CancellationToken,
    /// Start time of this manager.
    began: Instant,
}

impl RaftService {
    pub fn new(me: AddressAnnouncer, stop: CancellationToken) -> Self {
        Self {
            handle: me.local.handle.clone(),
            fence: me.local.fence.clone(),
            me,
            stop,
            began: Instant::now(),
        }
    }

    /// Returns an error if this manager is excluded from the consensus.
    fn takes_part(&self) -> Result<(), Status> {
        self.fence.check().map_err(Status::unavailable)
    }

    /// Returns an error if this manager can't work with the calling one.
    fn admits<T>(&self, request: &Request<T>) -> Result<(), Status> {
        check_version(request.metadata())?;
        self.takes_part()
    }

    /// Returns an error if this manager has lost entries, and `admits` refuses the message.
    fn check_floor(&self, admits: impl FnOnce(&Floor) -> bool) -> Result<(), Status> {
        self.fence.log.check(admits).map_err(Status::unavailable)
    }

    /// Reads a request for a vote, and returns an error if a lost log rules it out: this manager's or the candidate's.
    async fn candidacy(
        &self,
        message: &proto::VoteRequest,
    ) -> Result<VoteRequest<TypeConfig>, Status> {
        let (request, log) = (
            wire::read_vote_request(message).map_err(unreadable)?,
            &self.fence.log,
        );
        log.notice(&self.handle, message.confirmed).await;
        self.check_floor(|floor| floor.admits_candidate(&request))?;
        let last = request.last_log_id.map_or(0, |id| id.index);
        match last < log.confirmed_by(request.vote.leader_id.node_id) {
            true => Err(Status::unavailable(
                "the candidate has lost entries of its log",
            )),
            false => Ok(request),
        }
    }

    /// Completes when this manager stops, is removed, or starts to lead. A leader checks callers at the start of each
    /// call, against its state. A demoted manager must not continue on a call from before.
    fn over(&self) -> impl Future<Output = ()> + Send + 'static {
        let (stop, mut leadership) = (self.stop.clone(), self.handle.leadership());
        let closed = self.fence.closed();
        leadership.mark_unchanged();
        let leads = async move {
            // An error means that the consensus has ended.
            while leadership.changed().await.is_ok() && !leadership.borrow().own {}
        };
        async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = leads => {}
                () = closed => {}
            }
        }
    }
}

/// Returns the requests of a stream until one is unreadable, and sends that error to `wrong`.
fn readable(
    incoming: Streaming<proto::AppendEntriesRequest>,
    wrong: oneshot::Sender<Status>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    stream::unfold((incoming, wrong), |(mut incoming, wrong)| async {
        let next = match incoming.message().await {
            Ok(None) => return None,
            Ok(Some(message)) => wire::read_append_request(&message).map_err(unreadable),
            Err(status) => Err(status),
        };
        match next {
            Ok(request) => Some((request, (incoming, wrong))),
            Err(status) => {
                // The caller may be gone.
                let _ = wrong.send(status);
                None
            }
        }
    })
}

/// Returns the first caller, however many managers forwarded the call.
fn asks<T>(request: &Request<T>) -> Result<NodeId, Status> {
    let node = match request.extensions().get::<Origin>() {
        Some(Origin {
            node: Some(node), ..
        }) => Some(*node),
        _ => match request.extensions().get::<Caller>() {
            Some(Caller::Peer(peer, _) | Caller::Ended(peer, _)) => Some(peer.node),
            _ => None,
        },
    };
    node.ok_or_else(|| Status::unauthenticated("the caller needs a manager's certificate"))
}

fn unreadable(error: wire::WireError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn ended(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("this manager's consensus has ended: {error}"))
}

#[tonic::async_trait]
impl raft_server::Raft for RaftService {
    type StreamAppendStream = ReplyStream<proto::AppendEntriesReply>;

    async fn stream_append(
        &self,
        request: Request<Streaming<proto::AppendEntriesRequest>>,
    ) -> Result<Response<Self::StreamAppendStream>, Status> {
        if self.stop.is_cancelled() {
            return Err(Status::unavailable("this manager is stopping"));
        }
        self.admits(&request)?;
        let (wrong, told) = oneshot::channel();
        let requests = readable(request.into_inner(), wrong).take_until(Box::pin(self.over()));
        let (log, handle) = (self.fence.log.clone(), self.handle.clone());
        let requests = requests.take_while(move |request| {
            std::future::ready(log.check_entries(&handle, request).is_ok())
        });
        let raft = self.handle.raft();
        let replies = raft.stream_append(requests).map(|reply| match reply {
            Ok(reply) => Ok(wire::append_reply(&reply)),
            Err(fatal) => Err(ended(fatal)),
        });
        // A closed channel means that there was no error.
        let last = stream::once(told).filter_map(async |told| told.ok().map(Err));
        Ok(Response::new(Box::pin(replies.chain(last))))
    }

    async fn append_entries(
        &self,
        request: Request<proto::AppendEntriesRequest>,
    ) -> Result<Response<proto::AppendEntriesReply>, Status> {
        self.admits(&request)?;
        let request = wire::read_append_request(request.get_ref()).map_err(unreadable)?;
        let checked = self.fence.log.check_entries(&self.handle, &request);
        checked.map_err(Status::unavailable)?;
        let reply = self
            .handle
            .raft()
            .append_entries(request)
            .await
            .map_err(ended)?;
        Ok(Response::new(wire::append_reply(&reply)))
    }

    async fn vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteReply>, Status> {
        self.admits(&request)?;
        let is_transfer = request.get_ref().leader_transfer;
        let mut request = self.candidacy(request.get_ref()).await?;
        if is_transfer && request.leadership_transfer_from.is_none() {
            // A manager before 0.4.0 doesn't name the leader that has asked it, which is that of the term before.
            let own = self.handle.raft().metrics().borrow_watched().vote;
            request.leadership_transfer_from =
                Some(own).filter(|it| it.leader_id.term + 1 == request.vote.leader_id.term);
        }
        let reply = self.handle.raft().vote(request).await.map_err(ended)?;
        Ok(Response::new(wire::vote_reply(&reply)))
    }

    async fn pre_vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteReply>, Status> {
        self.admits(&request)?;
        let request = self.candidacy(request.get_ref()).await?;
        let reply = self.handle.raft().pre_vote(request).await.map_err(ended)?;
        Ok(Response::new(wire::vote_reply(&reply)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<proto::SnapshotReply>, Status> {
        self.admits(&request)?;
        let mut chunks = request.into_inner();
        let first = chunks
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("a snapshot without data"))?;
        let vote = wire::read_vote(first.vote.as_ref()).map_err(unreadable)?;
        let meta = first
            .meta
            .as_ref()
            .ok_or_else(|| Status::invalid_argument("a snapshot without metadata"))?;
        let meta = wire::read_snapshot_meta(meta).map_err(unreadable)?;
        let total = first.total_bytes;
        if total > SNAPSHOT_MAX {
            return Err(Status::resource_exhausted(format!(
                "a snapshot of {total} bytes is too large"
            )));
        }
        let mut data = first.data.to_vec();
        while let Some(chunk) = chunks.message().await? {
            if data.len() as u64 + chunk.data.len() as u64 > total {
                return Err(Status::invalid_argument(
                    "the snapshot is longer than it says",
                ));
            }
            data.extend_from_slice(&chunk.data);
        }
        if data.len() as u64 != total {
            return Err(Status::data_loss(format!(
                "the snapshot ended after {} of {total} bytes",
                data.len()
            )));
        }
        // Receiving may have taken long.
        self.takes_part()?;
        self.check_floor(|floor| floor.admits_leader(&vote))?;
        let snapshot = Snapshot {
            meta,
            snapshot: data.into(),
        };
        let reply = self
            .handle
            .raft()
            .install_full_snapshot(vote, snapshot)
            .await
            .map_err(ended)?;
        Ok(Response::new(wire::snapshot_reply(&reply)))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> Result<Response<proto::TransferLeaderReply>, Status> {
        self.admits(&request)?;
        let request = wire::read_transfer_request(request.get_ref()).map_err(unreadable)?;
        let expected = *request.from_leader();
        let answer = self
            .handle
            .raft()
            .handle_transfer_leader(request)
            .await
            .map_err(ended)?;
        let (ok, vote) = match answer {
            Ok(()) => (true, expected),
            Err(openraft::raft::TransferLeaderError::VoteChanged { actual, .. }) => (false, actual),
            Err(openraft::raft::TransferLeaderError::LogNotFlushed { .. }) => (false, expected),
        };
        Ok(Response::new(proto::TransferLeaderReply {
            ok,
            vote: Some(wire::vote(&vote)),
        }))
    }

    async fn health(
        &self,
        request: Request<proto::HealthRequest>,
    ) -> Result<Response<proto::HealthReply>, Status> {
        // Checked here, too, so that `status` and messages about a lost majority show the reason.
        check_version(request.metadata())?;
        // Other managers must not count on one that is excluded.
        if self.fence.outside().is_some() {
            self.takes_part()?;
        }
        self.check_floor(|_| false)?;
        Ok(Response::new(super::health(
            &self.handle,
            &self.me.local.boot_id,
        )))
    }

    async fn compare(
        &self,
        request: Request<proto::LogReport>,
    ) -> Result<Response<proto::LogReport>, Status> {
        if self.fence.outside().is_some() {
            self.takes_part()?;
        }
        let local = &self.me.local;
        let own = Own {
            id: local.id,
            handle: &local.handle,
            dialer: &local.dialer,
        };
        let reply = self.fence.log.answer(own, request.get_ref()).await;
        reply.map(Response::new)
    }

    async fn join_raft(
        &self,
        request: Request<proto::JoinRaftRequest>,
    ) -> Result<Response<proto::JoinRaftReply>, Status> {
        self.admits(&request)?;
        let asks = asks(&request)?;
        members::take_in(&self.me, asks, &request.into_inner())
            .await
            .map(Response::new)
    }

    async fn leave_raft(
        &self,
        request: Request<proto::LeaveRaftRequest>,
    ) -> Result<Response<proto::LeaveRaftReply>, Status> {
        let asks = asks(&request)?;
        members::take_out(&self.me, asks, &request.into_inner())
            .await
            .map(Response::new)
    }

    async fn gone_on(
        &self,
        request: Request<proto::GoneOnRequest>,
    ) -> Result<Response<proto::GoneOnReply>, Status> {
        let proto::GoneOnRequest {
            managers,
            restored_ms,
        } = request.into_inner();
        let read = |peer: proto::RaftPeer| {
            let is_fine = peer.addr.parse::<std::net::SocketAddr>().is_ok();
            let node = api::convert::node_id(&peer.node_id).ok()?;
            is_fine.then_some((node, peer.addr))
        };
        let managers: Option<Vec<_>> = managers.into_iter().map(read).collect();
        let managers = managers.filter(|all| (1..=MANAGERS_MAX).contains(&all.len()));
        let managers = managers.ok_or_else(|| {
            Status::invalid_argument(format!(
                "the request has to name 1 to {MANAGERS_MAX} managers with id and HOST:PORT"
            ))
        })?;
        // This cluster removed them, not the other way round. If each side believed the other, no cluster would remain.
        let rival = self.handle.read(|state| {
            let mut named = managers.iter().map(|(node, _)| *node);
            named.find(|node| is_gone_for_good(state, *node))
        });
        if let Some(node) = rival {
            return Err(Status::failed_precondition(format!(
                "node {node} was removed from this cluster, which still runs"
            )));
        }
        // A copy of the cluster that was restored in isolation, for example to test a backup, must not end the
        // original.
        let was_here = self.began.elapsed() > Duration::from_millis(restored_ms);
        if restored_ms > 0 && was_here && !Quorum::of(&self.me.local).await.is_lost() {
            return Err(refusal(
                Code::FailedPrecondition,
                message!(
                    "the original cluster works and did when the backup was restored:";
                    "to end the copy, run {command} on its machine" => leave_force();
                    "to keep the copy, restore the backup again with --force"
                ),
            ));
        }
        self.fence.went_on(managers);
        Ok(Response::new(proto::GoneOnReply {}))
    }

    async fn announce(
        &self,
        request: Request<proto::AnnounceRequest>,
    ) -> Result<Response<proto::AnnounceReply>, Status> {
        let node = asks(&request)?;
        let reply = self.me.hear(node, request.into_inner()).await?;
        Ok(Response::new(reply))
    }
}
