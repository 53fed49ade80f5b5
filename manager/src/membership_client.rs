//! Calls with which a manager joins and leaves the managers' consensus.

use crate::raft_client::client;
use crate::statuses::reason;
use api::convert;
use api::model::NodeId;
use api::proto::raft_client::RaftClient;
use api::proto::{JoinRaftRequest, LeaveRaftRequest};
use bytes::Bytes;
use rpc::auth::Origin;
use rpc::dialer::Dialer;
use rpc::proxy::{Upstream, control};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Request, Status};

/// Pause between two rounds over the managers.
const PAUSE: Duration = Duration::from_millis(250);

/// Asks the managers in turn to add this one, and again while none can be reached. Returns the index of the log entry
/// that makes it a member.
pub async fn join_raft(
    dialer: &Dialer,
    managers: &[String],
    addr: &str,
    instance: &Bytes,
    bound: Duration,
) -> Result<u64, Status> {
    let deadline = Instant::now() + bound;
    let mut last = Status::failed_precondition("no manager is known that could add this one");
    loop {
        for manager in managers.iter().filter(|manager| *manager != addr) {
            let mut client = client(dialer.manager(manager));
            let request = Request::new(JoinRaftRequest {
                level: api::model::LEVEL,
                addr: addr.to_owned(),
                instance: instance.clone(),
            });
            let asked = client.join_raft(request);
            match timeout_at(deadline, asked).await {
                Ok(Ok(reply)) => return Ok(reply.into_inner().index),
                Ok(Err(status)) if is_passing(status.code()) => {
                    last = Status::unavailable(format!("{manager}: {}", reason(&status)));
                }
                Ok(Err(status)) => return Err(Status::new(status.code(), status.message())),
                Err(_) => {
                    return Err(Status::deadline_exceeded(format!(
                        "this manager was not added within {} s; is {addr} open to the other managers?",
                        bound.as_secs()
                    )));
                }
            }
        }
        if managers.is_empty() || Instant::now() + PAUSE >= deadline {
            return Err(last);
        }
        sleep(PAUSE).await;
    }
}

fn is_passing(code: Code) -> bool {
    matches!(code, Code::Unavailable | Code::Aborted | Code::Unknown)
}

/// Asks the leader to remove a manager from the consensus.
pub async fn leave_raft(
    upstream: &Arc<dyn Upstream>,
    node: NodeId,
    instance: &Bytes,
    bound: Duration,
) -> Result<(), Status> {
    let mut client = RaftClient::new(control(upstream.clone()));
    let mut request = Request::new(LeaveRaftRequest {
        node_id: convert::id_bytes(node.0),
        instance: instance.clone(),
    });
    // If this manager leads itself, the call has no certificate that names the caller.
    request
        .extensions_mut()
        .insert(Origin::operator(Some(node)));
    match tokio::time::timeout(bound, client.leave_raft(request)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => Err(Status::new(status.code(), status.message())),
        Err(_) => Err(Status::deadline_exceeded(format!(
            "the managers did not agree within {} s; are most of them up?",
            bound.as_secs()
        ))),
    }
}
