//! Running manager: opens the store, serves the calls and starts the background tasks.

use crate::address_announcer::{AddressAnnouncer, Hints};
use crate::bootstrap::Founding;
use crate::ca::CaService;
use crate::control::Control;
use crate::dispatch::Dispatch;
use crate::events::EventHistory;
use crate::fence::Fence;
use crate::leader::Leader;
use crate::local_node::LocalNode;
use crate::membership_client::{join_raft, leave_raft};
use crate::pending_member::PendingMember;
use crate::quorum::Quorum;
use crate::raft_rpc::{Network, RaftService};
use crate::upstream::{ManagerPolicy, ManagerUpstream};
use crate::{autolock, leader_tasks};
use api::proto::ca_server::CaServer;
use api::proto::control_server::ControlServer;
use api::proto::dispatch_server::DispatchServer;
use api::proto::raft_server::RaftServer;
use bytes::Bytes;
use disk_encryption::KeyFile;
use futures_util::future::BoxFuture;
use raft_store::{Handle, OpenError, Options, ProposeError};
use rpc::MESSAGE_MAX;
use rpc::auth::{Calls, guard};
use rpc::dialer::Dialer;
use rpc::identity::Identity;
use rpc::proxy::{Upstream, forward};
use rpc::tls::Tls;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::service::Routes;

/// Timeout of a transfer of the lead.
const HAND_OVER: Duration = Duration::from_secs(1);
/// Time for which a joining manager waits for the positions of the others.
const FIRST_ANSWER: Duration = Duration::from_secs(2);
/// Log entries between two snapshots. Each manager has another number within these steps: if all wrote a snapshot at
/// once, no majority would answer quickly meanwhile.
const SNAPSHOT_EVERY: u64 = 20_000;
const SNAPSHOT_STEP: u64 = 1_000;
const SNAPSHOT_STEPS: u64 = 8;

fn snapshot_every(node: api::model::NodeId) -> u64 {
    SNAPSHOT_EVERY + node.raft_id() % SNAPSHOT_STEPS * SNAPSHOT_STEP
}

/// Configuration of a manager.
#[derive(Debug, Clone)]
pub struct ManagerConfig {
    /// Folder of the replicated state.
    pub dir: PathBuf,
    /// Keys that encrypt it.
    pub keys: Arc<KeyFile>,
    pub identity: Identity,
    /// Address at which other nodes reach it, `host:port`.
    pub addr: String,
    /// The cluster's root certificate, PEM.
    pub ca_pem: String,
    pub dialer: Dialer,
    /// Number of this machine's boot. If it is empty, copies of this machine aren't detected.
    pub instance: Bytes,
    pub pace: Pace,
    /// The daemon's socket, through which the leader deploys the sources of stacks.
    pub socket: PathBuf,
}

/// Raft's intervals, milliseconds.
#[derive(Debug, Clone)]
pub struct Pace {
    /// Interval of the leader's heartbeats.
    pub heartbeat_ms: u64,
    /// Election timeout of a follower. After the leader's lease, which is the end of this range, followers stand for
    /// election one after another, one and a half heartbeats apart: the first after 0.75 s of silence, the second after
    /// 0.9 s, then again from the first. Without a known leader, for example after a restart, the timeout is a random
    /// value of this range.
    pub election_ms: std::ops::Range<u64>,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            heartbeat_ms: 100,
            election_ms: 350..600,
        }
    }
}

/// Reason that a manager can't start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The store can't be opened.
    #[error("the cluster's state in {dir} can't be opened")]
    Store {
        dir: PathBuf,
        #[source]
        cause: OpenError,
    },
    /// The keys can't be encrypted as the autolock setting requires.
    #[error("the cluster's autolock setting can't be applied to this manager")]
    Lock(#[source] std::io::Error),
    /// The first entry of a new cluster can't be written.
    #[error("the cluster could not be created")]
    Initialize(#[source] ProposeError),
    /// The folder already holds a cluster.
    #[error(
        "{0} holds the state of a cluster, but this machine has no identity in it; restore the identity folder from a copy, or remove this folder"
    )]
    NotEmpty(PathBuf),
}

/// Running manager. The owner has to call [`Manager::shutdown`].
pub struct Manager {
    control: Control,
    local: LocalNode,
    keys: Arc<KeyFile>,
    identity: Identity,
    hints: Arc<Hints>,
    upstream: Arc<ManagerUpstream>,
    policy: Arc<ManagerPolicy>,
    services: Routes,
    pending_member: PendingMember,
    stop: CancellationToken,
    tasks: TaskTracker,
    leader_tasks: Mutex<Option<JoinHandle<()>>>,
}

impl Manager {
    /// Opens the store and takes part in the consensus if the store belongs to a member. With an empty store it waits
    /// for [`Manager::join`].
    ///
    /// # Errors
    /// If the store can't be opened.
    // Boxed, so that the consensus is compiled with this crate and not again with each program that awaits it.
    pub fn start(config: ManagerConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::open(config))
    }

    async fn open(config: ManagerConfig) -> Result<Self, StartError> {
        let pending_member =
            PendingMember::look(&config.dir).map_err(|cause| StartError::Store {
                dir: config.dir.clone(),
                cause: cause.into(),
            })?;
        let fence = Fence::look(&config.dir).map_err(|cause| StartError::Store {
            dir: config.dir.clone(),
            cause: cause.into(),
        })?;
        let options = Options {
            dir: config.dir.clone(),
            key: config.keys.data_key().clone(),
            node: config.identity.node,
            addr: config.addr.clone(),
            heartbeat_ms: config.pace.heartbeat_ms,
            election_ms: config.pace.election_ms.clone(),
            snapshot_every: snapshot_every(config.identity.node),
            snapshot_bytes: Options::SNAPSHOT_BYTES,
            reserve_bytes: Options::RESERVE_BYTES,
            elections_enabled: !pending_member.is_pending(),
        };
        let network = || Network::new(config.dialer.clone(), fence.clone());
        let handle = Handle::open_when_there_is_room(options, network)
            .await
            .map_err(|cause| StartError::Store {
                dir: config.dir.clone(),
                cause,
            })?;
        Ok(Self::assemble(handle, config, pending_member, fence))
    }

    /// Creates a cluster with this manager as its only one. The first log entry contains the whole cluster.
    ///
    /// # Errors
    /// If the store can't be opened, or already holds a cluster.
    pub async fn init(config: ManagerConfig, founding: &Founding) -> Result<Self, StartError> {
        let dir = config.dir.clone();
        let manager = Self::start(config).await?;
        let stood = manager.stand().map_err(|cause| StartError::Store {
            dir: dir.clone(),
            cause: cause.into(),
        });
        let keys = manager.keys.clone();
        let made = if let Err(error) = stood {
            Err(error)
        } else if manager.local.handle.is_initialized().await {
            Err(StartError::NotEmpty(dir))
        } else if let Err(cause) = manager.local.fence.log.mark_intact() {
            let cause = cause.into();
            Err(StartError::Store { dir, cause })
        } else {
            manager
                .local
                .handle
                .initialize(founding.transaction())
                .await
                .map(drop)
                .map_err(StartError::Initialize)
        };
        let locked = match made {
            Ok(()) => autolock::follow(&manager.local.handle, &keys)
                .await
                .map_err(StartError::Lock),
            Err(error) => Err(error),
        };
        match locked {
            Ok(()) => Ok(manager),
            Err(error) => {
                manager.shutdown().await;
                Err(error)
            }
        }
    }

    fn assemble(
        handle: Handle,
        config: ManagerConfig,
        pending_member: PendingMember,
        fence: Fence,
    ) -> Self {
        let ManagerConfig {
            dir,
            keys,
            identity,
            addr,
            ca_pem,
            dialer,
            instance,
            socket,
            ..
        } = config;
        let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
        let local = LocalNode {
            id: identity.node,
            addr,
            boot_id: instance,
            handle: handle.clone(),
            dialer: dialer.clone(),
            fence: fence.clone(),
        };
        let dispatch = Dispatch::new(&local, tasks.clone(), stop.clone());
        let events = EventHistory::start(&local, &dir, keys.data_key(), &tasks, &stop);
        let leader = Arc::new(Leader {
            events,
            local: local.clone(),
            overview: dispatch.overview(),
            turn: Default::default(),
            surveys: Default::default(),
            grants: Default::default(),
            moves: Default::default(),
            restores: Default::default(),
            standbys: Default::default(),
            passes: Default::default(),
            backups: Default::default(),
            backup_key: Default::default(),
            scratch: dir.with_extension("scratch"),
            sources: dir.join("sources"),
            socket,
            tasks: tasks.clone(),
            stop: stop.clone(),
        });
        tasks.spawn(crate::alerts::run(leader.clone(), dir.clone()));
        let control = Control::new(leader);
        let hints: Arc<Hints> = Arc::default();
        let announcer = AddressAnnouncer {
            local: local.clone(),
            hints: hints.clone(),
        };
        let raft = RaftService::new(announcer.clone(), stop.clone());
        tasks.spawn(announcer.run(stop.clone()));
        let asking = fence
            .clone()
            .run(handle.clone(), dialer.clone(), identity.node, stop.clone());
        tasks.spawn(asking);
        let services =
            Routes::new(ControlServer::new(control.clone()).max_decoding_message_size(MESSAGE_MAX))
                .add_service(CaServer::new(CaService::new(
                    handle.clone(),
                    &ca_pem,
                    fence.clone(),
                    dialer.clone(),
                )))
                .add_service(
                    DispatchServer::new(dispatch.clone()).max_decoding_message_size(MESSAGE_MAX),
                )
                .add_service(
                    RaftServer::new(raft)
                        .max_decoding_message_size(MESSAGE_MAX)
                        .max_encoding_message_size(MESSAGE_MAX),
                );
        let upstream = Arc::new(ManagerUpstream::new(local.clone()));
        upstream.serve(services.clone());
        let leadership = handle.leadership();
        let policy = Arc::new(ManagerPolicy {
            handle: handle.clone(),
            me: identity,
            leadership,
        });
        tasks.spawn(follow_members(
            handle.clone(),
            dialer.tls().clone(),
            stop.clone(),
        ));
        tasks.spawn(autolock::follow_always(
            handle.clone(),
            keys.clone(),
            stop.clone(),
        ));
        // A removed manager may have a majority by itself and be elected again and again. It must not lead.
        let leading = stop.child_token();
        if fence.outside().is_some() {
            leading.cancel();
        }
        let (closed, over) = (fence.closed(), leading.clone());
        tasks.spawn(async move {
            over.run_until_cancelled(closed).await;
            over.cancel();
        });
        let leader_tasks =
            support::task::spawn(leader_tasks::run(control.clone(), dispatch, leading));
        Self {
            local,
            keys,
            identity,
            hints,
            upstream,
            policy,
            services,
            pending_member,
            stop,
            tasks,
            leader_tasks: Mutex::new(Some(leader_tasks)),
            control,
        }
    }

    /// Collects this manager's metrics. Ends within seconds, also without a quorum.
    pub fn metrics(&self) -> BoxFuture<'static, crate::metrics::Metrics> {
        let control = self.control.clone();
        Box::pin(async move { crate::control::metrics::collect(&control).await })
    }

    /// Returns the replicated state.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.local.handle
    }

    /// Returns all services for other nodes behind the access check, for the TLS listener. `more` is the agent's
    /// service.
    #[must_use]
    pub fn routes(&self, more: Routes) -> Calls {
        let all = self.services.clone().into_axum_router();
        // Two routers with a fallback each can't be merged, so these services become the fallback of the agent's
        // router.
        let merged: Routes = more.into_axum_router().fallback_service(all).into();
        guard(forward(merged, self.upstream()), self.policy.clone())
    }

    /// Returns the destination of calls that the leader serves, for the local socket's proxy.
    #[must_use]
    pub fn upstream(&self) -> Arc<dyn Upstream> {
        self.upstream.clone()
    }

    /// Returns the state that access checks depend on.
    #[must_use]
    pub fn policy(&self) -> Arc<dyn rpc::auth::Policy> {
        self.policy.clone()
    }

    /// Joins the managers' consensus through a manager at one of these addresses, `host:port`. Returns once this
    /// manager votes.
    ///
    /// # Errors
    /// The reason of each address.
    pub async fn join(&self, managers: &[String], bound: Duration) -> Result<(), Status> {
        // Otherwise the leader's first entries would be refused. The call below reports why no manager answers.
        let _ = timeout(FIRST_ANSWER, self.local.fence.log.ask_at(managers)).await;
        let index = join_raft(
            &self.local.dialer,
            managers,
            &self.local.addr,
            &self.local.boot_id,
            bound,
        )
        .await?;
        timeout(bound, self.local.handle.wait_until_voter(index))
            .await
            .map_err(|_| {
                Status::deadline_exceeded(format!(
                    "this manager was added, but received nothing from the others within {} s; is {} open to the other managers?",
                    bound.as_secs(),
                    self.local.addr
                ))
            })?;
        let refused = |error| Status::unavailable(format!("the disk refuses: {error}"));
        // The state has arrived, and with it the cluster's unlock key.
        autolock::follow(&self.local.handle, &self.keys)
            .await
            .map_err(refused)?;
        self.stand().map_err(refused)
    }

    /// Allows this manager to stand for election.
    fn stand(&self) -> std::io::Result<()> {
        self.pending_member.mark_joined()?;
        self.local.handle.enable_elections();
        Ok(())
    }

    /// Returns whether this manager votes, as far as it knows.
    #[must_use]
    pub fn votes(&self) -> bool {
        let managers = self.local.handle.managers();
        !self.pending_member.is_pending()
            && managers
                .iter()
                .any(|manager| manager.voter && manager.peer.node_id == self.identity.node)
    }

    /// Removes this manager from the consensus. The last manager can't be removed.
    ///
    /// # Errors
    /// If there is no quorum, if it is the last manager, or if this machine is a copy of a manager.
    pub async fn leave(&self, bound: Duration) -> Result<(), Status> {
        leave_raft(
            &self.upstream(),
            self.identity.node,
            &self.local.boot_id,
            bound,
        )
        .await
    }

    /// Adds an address, `host:port`, at which a user says a manager is.
    pub fn hint(&self, addr: String) {
        self.hints.add(addr);
    }

    /// Asks the other managers and returns which can be reached.
    pub async fn quorum(&self) -> Quorum {
        Quorum::of(&self.local).await
    }

    /// Prepares the shutdown before the listeners close: transfers the lead if another manager can take it, and ends
    /// sessions and log streams, so that connections can drain. [`Manager::shutdown`] has to follow.
    pub async fn retire(&self) {
        let mut leadership = self.local.handle.leadership();
        let followers = crate::raft_rpc::followers(&self.local.handle, self.identity.node);
        let next = self
            .local
            .handle
            .read(|state| planner::leadership::successor(state, &followers));
        let leads = leadership.borrow().own;
        if let Some(next) = next.filter(|next| leads && next.is_reachable) {
            match self.local.handle.transfer_leadership(next.node).await {
                Ok(()) => {
                    // After a timeout, the others elect a leader once this one is gone.
                    let _ = timeout(HAND_OVER, leadership.wait_for(|now| !now.own)).await;
                }
                Err(error) => tracing::debug!("the lead could not be handed over: {error}"),
            }
        }
        self.stop.cancel();
    }

    #[must_use]
    pub fn dialer(&self) -> &Dialer {
        &self.local.dialer
    }

    #[must_use]
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// Stops and joins all tasks and closes the store. A second call does nothing.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        let leader_tasks = self.leader_tasks.lock().await.take();
        if let Some(leader_tasks) = leader_tasks
            && let Err(error) = leader_tasks.await
        {
            tracing::error!("a task of the leader failed: {error}");
        }
        self.tasks.close();
        self.tasks.wait().await;
        self.local.handle.shutdown().await;
    }
}

/// Closes the connections of nodes as they are removed from the cluster. Gives the listener the members' addresses,
/// which it otherwise learns from their first handshake.
async fn follow_members(handle: Handle, tls: Arc<Tls>, stop: CancellationToken) {
    let mut changes = handle.cluster_changes();
    loop {
        tokio::select! {
            changed = changes.changed() => if changed.is_err() {
                return;
            },
            () = stop.cancelled() => return,
        }
        let state = handle.read(api::state::State::clone);
        for node in state.nodes().values() {
            tls.places().note_member(node.id, node.addr.into());
        }
        if let Some(cluster) = state.cluster() {
            tls.revoked().add(cluster.revoked.keys().copied());
            for node in cluster.revoked.keys() {
                tls.places().forget_member(*node);
            }
        }
    }
}
