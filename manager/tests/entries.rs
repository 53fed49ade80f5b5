//! Log entries between managers: many requests on one call.

use crate::common::{TestManager, eventually, refused};
use api::Streaming;
use api::model::ClusterSpec;
use api::proto::append_entries_reply::Result as Answer;
use api::proto::raft_client::RaftClient;
use api::proto::*;
use futures_util::{FutureExt, stream};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request};

const LIMIT: Duration = Duration::from_secs(10);

/// Opens a call from one manager to another, and the queue of its requests.
async fn call(
    from: &TestManager,
    to: &TestManager,
) -> (
    mpsc::Sender<AppendEntriesRequest>,
    Streaming<AppendEntriesReply>,
) {
    let (requests, outgoing) = mpsc::channel(8);
    let mut raft = RaftClient::new(from.dialer.node(&to.addr, to.id));
    let replies = raft.stream_append(ReceiverStream::new(outgoing)).await;
    (requests, replies.expect("a manager may").into_inner())
}

/// Returns a request of a former leader.
fn outdated() -> AppendEntriesRequest {
    let leader = Some(LeaderId { term: 0, node: 1 });
    AppendEntriesRequest {
        vote: Some(RaftVote {
            leader,
            committed: true,
        }),
        ..AppendEntriesRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn each_request_is_answered_and_an_unreadable_one_ends_the_call() {
    let (mut first, founding) = TestManager::found(ClusterSpec::default()).await;
    let mut second = TestManager::join(&founding.tokens.manager, &first.addr, "node2").await;
    let (requests, mut replies) = call(&second, &first).await;
    requests.send(outdated()).await.unwrap();
    let reply = timeout(LIMIT, replies.message()).await.unwrap().unwrap();
    let answer = reply.and_then(|reply| reply.result);
    assert!(matches!(answer, Some(Answer::HigherVote(_))), "{answer:?}");
    let (requests, mut replies) = call(&second, &first).await;
    requests
        .send(AppendEntriesRequest::default())
        .await
        .unwrap();
    let (code, text) = refused(timeout(LIMIT, replies.message()).await.unwrap());
    assert_eq!(code, Code::InvalidArgument, "{text}");
    second.kill().await;
    first.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn calls_from_a_manager_of_another_version_are_refused() {
    let (mut first, founding) = TestManager::found(ClusterSpec::default()).await;
    let mut second = TestManager::join(&founding.tokens.manager, &first.addr, "node2").await;
    let newer = |mut request: Request<()>| {
        let version = MetadataValue::from_static("7");
        request
            .metadata_mut()
            .insert("clusterd-manager-version", version);
        Ok(request)
    };
    let channel = second.dialer.node(&first.addr, first.id);
    let mut raft = RaftClient::new(InterceptedService::new(channel, newer));
    let (vote, append) = (VoteRequest::default(), AppendEntriesRequest::default());
    let snapshot = stream::iter([SnapshotChunk::default()]);
    for (call, (code, text)) in [
        ("vote", refused(raft.vote(vote).await)),
        ("pre-vote", refused(raft.pre_vote(vote).await)),
        ("health", refused(raft.health(HealthRequest {}).await)),
        ("append", refused(raft.append_entries(append.clone()).await)),
        (
            "stream",
            refused(raft.stream_append(stream::iter([append])).await),
        ),
        ("snapshot", refused(raft.install_snapshot(snapshot).await)),
        (
            "lead",
            refused(raft.transfer_leader(TransferLeaderRequest::default()).await),
        ),
    ] {
        assert_eq!(code, Code::FailedPrecondition, "{call}: {text}");
        assert!(text.contains("uses 7; upgrade"), "{call}: {text}");
    }
    second.kill().await;
    first.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_manager_that_leads_or_stops_accepts_no_more_entries() {
    let (mut first, founding) = TestManager::found(ClusterSpec::default()).await;
    let mut others = vec![
        TestManager::join(&founding.tokens.manager, &first.addr, "node2").await,
        TestManager::join(&founding.tokens.manager, &first.addr, "node3").await,
    ];
    let mut calls = vec![
        call(&others[1], &others[0]).await,
        call(&others[0], &others[1]).await,
    ];
    first.kill().await;
    let leader = eventually("another leads", async || {
        others.iter().position(TestManager::leads)
    })
    .await;
    let (_requests, mut replies) = calls.swap_remove(leader);
    let ended = timeout(LIMIT, replies.message()).await.unwrap();
    assert!(matches!(ended, Ok(None)), "{ended:?}");
    let (_requests, mut replies) = calls.pop().unwrap();
    let open = replies.message().now_or_never();
    assert!(open.is_none(), "the other follows: {open:?}");
    for other in &mut others {
        other.kill().await;
    }
}
