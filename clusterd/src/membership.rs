//! Running membership of a cluster: the agent, the manager if the node has one, and the listener for other nodes.

use crate::address::Place;
use crate::control::Control;
use crate::disconnected_agent::DisconnectedAgent;
use crate::identity::{Identity, SharedIdentity, Who};
use crate::identity_reconciler::IdentityReconciler;
use crate::local_node::LocalNode;
use crate::manager_role::ManagerRole;
use crate::node_service::NodeService;
use crate::{description, listen};
use agent::{Agent, LeaveReport, ManagerContact};
use anyhow::{Context, Result, bail};
use api::message;
use api::model::{Autolock, ClusterCa, ClusterSpec, JoinToken, Role, UnlockKey};
use api::proto::agent_server::AgentServer;
use api::proto::data_server::DataServer;
use api::proto::images_server::ImagesServer;
use api::proto::machine_server::MachineServer;
use api::proto::repositories_server::RepositoriesServer;
use distribution::{Cluster, Fetcher, ImageService};
use manager::{Founding, Manager};
use rpc::dialer::Dialer;
use rpc::tls::Tls;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server;

/// Maximum age of connections from other nodes. New ones show current certificates.
const CONNECTION_AGE: Duration = Duration::from_secs(3_600);
/// Time for which connections may drain.
const DRAIN_BOUND: Duration = Duration::from_secs(3);
/// Timeout for leaving the consensus.
const GOODBYE_BOUND: Duration = Duration::from_secs(15);
/// Time for which a worker that leaves looks for a manager.
const HEARING_BOUND: Duration = Duration::from_secs(8);
/// Advice for a cluster that has two managers after this change.
const TWO_MANAGERS: &str =
    "The cluster has two managers now: the loss of either stops all changes. Add a third.";

/// Result of telling the cluster that this machine leaves.
#[derive(Debug, Default)]
pub struct LeaveResult {
    /// The cluster had already removed this machine.
    pub was_removed: bool,
    /// Advice about the remaining managers.
    pub advice: Option<&'static str>,
}

/// New cluster.
pub struct NewCluster {
    /// Identity of its first node.
    pub identity: Identity,
    /// Running manager of that node.
    pub manager: Manager,
    pub worker_token: JoinToken,
    pub manager_token: JoinToken,
    /// Present with autolock.
    pub unlock_key: Option<UnlockKey>,
}

/// Creates a cluster: its CA, its first node and its state. Only the state is written to disk.
///
/// # Errors
/// If the disk refuses. The state is removed then.
pub async fn init(
    local: &LocalNode,
    place: Place,
    port: u16,
    (spec, locks): (ClusterSpec, bool),
    ca: Option<ClusterCa>,
) -> Result<NewCluster> {
    let lock = match locks {
        true => Autolock::default().next(true),
        false => Autolock::default(),
    };
    let unlock_key = lock.key.clone();
    let (addr, data_path) = (place.addr, spec.data_path());
    let founding = Founding::new(
        spec,
        ca,
        lock,
        description::describe(&local.hostname, &local.generic_resources),
        addr,
        port,
        rpc::now(),
    )?;
    let identity = Identity {
        who: Who {
            cluster: founding.identity.cluster,
            node: founding.identity.node,
            role: Role::Manager,
            addr,
            addr_origin: place.origin,
            port,
            managers: vec![format!("{addr}:{port}")],
            data_path,
            listen_addr: None,
        },
        key_pem: founding.material.key_pem.clone(),
        cert_pem: founding.material.cert_pem.clone(),
        ca_pem: founding.material.ca_pem.clone(),
    };
    let dialer = Dialer::new(Tls::new(&founding.material)?);
    let config = local.manager_config(&identity, dialer)?;
    let manager = Manager::init(config, &founding).await?;
    Ok(NewCluster {
        identity,
        manager,
        worker_token: founding.tokens.worker.clone(),
        manager_token: founding.tokens.manager.clone(),
        unlock_key,
    })
}

/// Running parts of this node's membership.
pub struct Membership {
    shared_identity: Arc<SharedIdentity>,
    role: Arc<ManagerRole>,
    agent: Agent,
    control: Control,
    images: Fetcher,
    server: JoinHandle<()>,
    /// Task of the [`IdentityReconciler`].
    reconciler: JoinHandle<()>,
    reconciler_stop: CancellationToken,
    stop: CancellationToken,
}

impl Membership {
    /// Starts all parts. `manager` is the running manager of a new cluster.
    ///
    /// # Errors
    /// If a part can't start. The others are stopped then.
    pub async fn start(
        local: &Arc<LocalNode>,
        identity: Identity,
        listener: TcpListener,
        manager: Option<Manager>,
        waiting: Option<DisconnectedAgent>,
    ) -> Result<Self> {
        let started = start_manager(local, &identity, manager).await;
        let (dialer, manager) = match started {
            Ok(started) => started,
            Err(error) => {
                if let Some(waiting) = waiting {
                    waiting.shutdown().await;
                }
                return Err(error);
            }
        };
        let tls = dialer.tls().clone();
        local.images.set_cluster(Some(Cluster {
            upstream: local.control.upstream(),
            dialer: dialer.clone(),
        }));
        let waiting = match waiting {
            Some(waiting) => Ok(waiting),
            None => DisconnectedAgent::start(local, identity.clone()).await,
        };
        let waiting = match waiting {
            Ok(waiting) => waiting,
            Err(error) => {
                if let Some(manager) = manager {
                    manager.shutdown().await;
                }
                return Err(error);
            }
        };
        let (shared_identity, agent) = waiting.go_on(identity, dialer.clone());
        let services = Routes::new(AgentServer::new(agent.service())).add_service(
            MachineServer::new(NodeService {
                known: agent.known_managers(),
                addr: shared_identity.load().who.addr,
                moves: local.moves.clone(),
                docker: local.docker.clone(),
                docker_socket: local.paths.docker_socket(),
                state_dir: local.paths.state.clone(),
                path_tester: agent.path_tester(),
            }),
        );
        let services = services.add_service(ImagesServer::new(ImageService(local.images.clone())));
        let services = services.add_service(DataServer::new(agent.data_service()));
        let services = services.add_service(RepositoriesServer::new(agent.repository_service()));
        let role = Arc::new(ManagerRole::new(
            local.clone(),
            shared_identity.clone(),
            dialer.clone(),
            services,
            &agent,
            manager,
        ));
        let stop = CancellationToken::new();
        support::task::spawn(crate::dashboard::publish(
            local.dashboard.clone(),
            agent.watch_dashboard(),
            stop.clone(),
        ));
        let incoming = listen::tls_incoming(listener, tls, stop.clone());
        let serving = Server::builder()
            .http2_keepalive_interval(Some(Duration::from_secs(10)))
            .max_connection_age(CONNECTION_AGE)
            .serve_with_incoming_shutdown(role.service(), incoming, stop.clone().cancelled_owned());
        let server = support::task::spawn(async move {
            if let Err(error) = serving.await {
                tracing::error!(%error, "the server for other nodes failed");
            }
        });
        let reconciler_stop = CancellationToken::new();
        let reconciler = IdentityReconciler {
            shared_identity: shared_identity.clone(),
            local: local.clone(),
            dialer,
            role: role.clone(),
            upstream: local.control.upstream(),
            standing: agent.watch_standing(),
            managers: agent.watch_managers(),
            anew: agent.reconnect_trigger(),
        };
        let reconciler = support::task::spawn(reconciler.run(reconciler_stop.clone()));
        Ok(Self {
            shared_identity,
            role,
            agent,
            control: local.control.clone(),
            images: local.images.clone(),
            server,
            reconciler,
            reconciler_stop,
            stop,
        })
    }

    /// Returns the current identity, which follows later changes.
    pub fn shared_identity(&self) -> &Arc<SharedIdentity> {
        &self.shared_identity
    }

    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    /// Collects the manager's metrics. `None` on a worker.
    pub fn manager_metrics(
        &self,
    ) -> Option<futures_util::future::BoxFuture<'static, manager::metrics::Metrics>> {
        self.role.metrics()
    }

    /// Makes the manager of a node that has just joined a voter.
    ///
    /// # Errors
    /// If the other managers don't add it.
    pub async fn become_voter(&self, through: &str, bound: Duration) -> Result<()> {
        let mut known = self.shared_identity.load().who.managers.clone();
        if !known.iter().any(|addr| addr == through) {
            known.insert(0, through.to_owned());
        }
        self.role.join(&known, bound).await
    }

    /// Waits until this node's agent has a session, so that the managers list the node as ready.
    ///
    /// # Errors
    /// After the timeout.
    pub async fn wait_ready(&self, bound: Duration) -> Result<()> {
        let mut session = self.agent.watch_manager();
        match tokio::time::timeout(bound, session.wait_for(Option::is_some)).await {
            Ok(Ok(_)) => Ok(()),
            _ => bail!(
                "this node could not open a session with a manager within {} s; its log says why",
                bound.as_secs()
            ),
        }
    }

    /// Adds an address, `host:port`, at which a user says a manager is.
    pub fn hint(&self, manager: &str) {
        self.agent.known_managers().add(vec![manager.to_owned()]);
        self.role.hint(manager);
    }

    /// Asks the other managers and returns which can be reached. `None` on a worker.
    pub async fn quorum(&self) -> Option<manager::Quorum> {
        self.role.quorum().await
    }

    /// Waits until this manager leads and returns the state's revision.
    ///
    /// # Errors
    /// After the timeout.
    pub async fn wait_alone(&self, bound: Duration) -> Result<u64> {
        let Some(handle) = self.role.handle() else {
            bail!("this machine is not a manager");
        };
        let mut leadership = handle.leadership();
        let leads = async { leadership.wait_for(|now| now.own).await.is_ok() };
        if !matches!(tokio::time::timeout(bound, leads).await, Ok(true)) {
            bail!(
                "this manager does not lead within {} s; its log says why",
                bound.as_secs()
            );
        }
        handle
            .linearizable()
            .await
            .context("this manager can't confirm that it leads")
    }

    /// Returns advice for the user who added this machine.
    pub async fn advice(&self) -> String {
        match self.role.other_voters() {
            Some(1) => TWO_MANAGERS.into(),
            _ => String::new(),
        }
    }

    /// Tells the cluster that this machine leaves.
    ///
    /// # Errors
    /// If the cluster would be lost or no manager can be reached, unless `force` is set.
    pub async fn announce_leave(&self, force: bool) -> Result<LeaveResult> {
        // Unless the removal is in the replicated state, a manager that doesn't answer may still count on this one's
        // vote.
        let quorum = self.role.quorum().await;
        let was_removed = quorum.is_some_and(|quorum| {
            quorum.is_rid_of_us() || (force && quorum.is_lost() && quorum.removed_by.is_some())
        });
        if was_removed {
            return Ok(LeaveResult {
                was_removed,
                advice: None,
            });
        }
        match self.goodbye().await {
            Err(error) if force => {
                tracing::warn!("leaving in spite of a failure: {error:#}");
                Ok(LeaveResult::default())
            }
            told => told,
        }
    }

    async fn goodbye(&self) -> Result<LeaveResult> {
        // For a manager, its own vote matters, which is checked next.
        if self.role.handle().is_none()
            && self.agent.manager_contact(HEARING_BOUND).await == ManagerContact::Unreachable
        {
            let known = self.agent.managers().join(", ");
            bail!(message!(
                "no manager can be told that this machine leaves (known: {known}):";
                "bring one back, or leave with {command} and remove the node there once a manager is back" => leave_force()
            ));
        }
        let others = self.role.other_voters();
        self.role
            .resign(GOODBYE_BOUND)
            .await
            .context("the other managers did not remove this one")?;
        Ok(LeaveResult {
            was_removed: false,
            advice: (others == Some(2)).then_some(TWO_MANAGERS),
        })
    }

    /// Stops the identity reconciler, so that the node's role stays as it is.
    async fn stop_reconciler(reconciler: JoinHandle<()>, stop: &CancellationToken) {
        stop.cancel();
        if let Err(error) = reconciler.await {
            tracing::error!(%error, "the identity reconciler failed");
        }
    }

    /// Stops all parts. Containers and networks stay. Calls in the meantime are refused with this reason.
    pub async fn shutdown(self, why: &str) {
        self.control.refuse(why);
        Self::stop_reconciler(self.reconciler, &self.reconciler_stop).await;
        // Another manager takes the lead and sessions end, so that nothing waits for this one.
        self.role.retire().await;
        self.stop.cancel();
        self.agent.shutdown().await;
        end_server(self.server).await;
        self.role.end().await;
    }

    /// Stops all parts and removes the node's containers and networks.
    pub async fn leave(self) -> LeaveReport {
        self.control.set(None);
        self.images.set_cluster(None);
        Self::stop_reconciler(self.reconciler, &self.reconciler_stop).await;
        let mut left = self.agent.leave().await;
        self.stop.cancel();
        end_server(self.server).await;
        self.role.end().await;
        left.problems.dedup();
        left
    }
}

/// Returns the dialer and, on managers, the manager: the one of a new cluster, or else the one on disk.
async fn start_manager(
    local: &LocalNode,
    identity: &Identity,
    manager: Option<Manager>,
) -> Result<(Dialer, Option<Manager>)> {
    // The manager of a new cluster already has a dialer.
    let dialer = match &manager {
        Some(manager) => manager.dialer().clone(),
        None => Dialer::new(Tls::new(&identity.material())?),
    };
    let manager = match (identity.who.role, manager) {
        (Role::Manager, None) => {
            let config = local.manager_config(identity, dialer.clone())?;
            Some(Manager::start(config).await?)
        }
        (Role::Worker, None) => {
            // Left over from a demotion that was interrupted.
            local.remove_manager_state()?;
            None
        }
        (_, manager) => manager,
    };
    Ok((dialer, manager))
}

/// Waits until the server has closed its connections, and aborts it after a timeout.
async fn end_server(mut server: JoinHandle<()>) {
    if tokio::time::timeout(DRAIN_BOUND, &mut server)
        .await
        .is_err()
    {
        tracing::debug!("closing remaining connections");
        server.abort();
        // Aborted or finished.
        let _ = server.await;
    }
}
