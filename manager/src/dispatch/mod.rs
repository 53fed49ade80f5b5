//! Sessions of the agents: assignments go out, heartbeats and statuses come in. Served only while this manager leads.
//!
//! ```text
//! agent ⇄ session ─ open, close ─► hub (one task) ─ tables, differences ─► sessions' queues ─► agents
//!             └────── statuses ──► batcher (one task) ─ one transaction for all ─► Raft ─► acknowledgements
//! ```
//!
//! Each queue is bounded. A session that doesn't read its messages in time is closed and starts again with a full
//! message. Nothing is sent that can't be computed again from the state.

mod burst;
mod heartbeats;
mod hub;
mod overview;
mod parts;
mod session;
mod standing;
mod statuses;

pub(crate) use self::standing::managers;

use crate::fence::Fence;
use api::Streaming;
use api::proto::{AgentMessage, ManagerMessage, dispatch_server};
use arc_swap::ArcSwapOption;
use hub::HubHandle;
pub(crate) use overview::Overview;
use raft_store::Handle;
use rpc::auth::Caller;
use std::pin::Pin;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

/// Metadata key of a refusal that names the leader, `host:port`.
pub const LEADER_KEY: &str = "leader";
/// Implementation of the service.
#[derive(Clone)]
pub(crate) struct Dispatch {
    handle: Handle,
    fence: Fence,
    /// Present while this manager leads.
    hub: Arc<ArcSwapOption<HubHandle>>,
    overview: Arc<Overview>,
    /// Readers of the sessions.
    tasks: TaskTracker,
}

impl Dispatch {
    pub fn new(handle: Handle, fence: Fence, tasks: TaskTracker) -> Self {
        Self {
            handle,
            fence,
            hub: Arc::default(),
            overview: Arc::default(),
            tasks,
        }
    }

    /// Returns the leader's information about nodes.
    pub fn overview(&self) -> Arc<Overview> {
        self.overview.clone()
    }

    /// Serves sessions until it is stopped.
    pub async fn lead(&self, stop: CancellationToken) {
        let (hub, running) = hub::start(self.handle.clone(), self.overview.clone(), stop);
        self.hub.store(Some(Arc::new(hub)));
        running.await;
        self.hub.store(None);
    }
}

/// Returns the refusal of a manager that doesn't lead. It names the leader if there is one.
pub(crate) fn not_the_leader(handle: &Handle) -> Status {
    let leadership = handle.leadership();
    let leader = leadership.borrow().leader.clone();
    look_at(leader.map(|peer| peer.addr))
}

/// Returns the refusal that names a manager to try next.
fn look_at(leader: Option<String>) -> Status {
    let mut status = Status::failed_precondition("this manager is not the leader");
    if let Some(addr) = leader.and_then(|addr| MetadataValue::try_from(addr).ok()) {
        status.metadata_mut().insert(LEADER_KEY, addr);
    }
    status
}

#[tonic::async_trait]
impl dispatch_server::Dispatch for Dispatch {
    type SessionStream =
        Pin<Box<dyn futures_util::Stream<Item = Result<ManagerMessage, Status>> + Send>>;

    async fn session(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let Some(Caller::Peer(peer, _)) = request.extensions().get::<Caller>() else {
            return Err(Status::unauthenticated(
                "a session needs a node's certificate",
            ));
        };
        let node = peer.node;
        let Some(hub) = self.hub.load_full() else {
            // The cluster continued without this manager, so the node has to connect there.
            return Err(match self.fence.outside() {
                Some(by) => look_at(Some(by)),
                None => not_the_leader(&self.handle),
            });
        };
        let stream =
            session::open(&self.tasks, &self.handle, hub, node, request.into_inner()).await?;
        Ok(Response::new(Box::pin(stream)))
    }
}
