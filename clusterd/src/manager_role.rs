//! Manager of this node, which starts and stops with the node's role. Its agent, containers and connections aren't
//! affected.

use crate::identity::SharedIdentity;
use crate::local_node::LocalNode;
use crate::swappable_service::SwappableService;
use agent::Agent;
use anyhow::{Result, anyhow};
use api::message;
use api::model::{Command, NodeId, Role};
use arc_swap::ArcSwapOption;
use manager::Manager;
use rpc::auth::{Calls, Policy, guard};
use rpc::dialer::Dialer;
use rpc::proxy::{Upstream, Workers};
use rpc::tls::Tls;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use tonic::service::Routes;

/// Access rules of a worker.
struct WorkerPolicy {
    me: rpc::identity::Identity,
    tls: Arc<Tls>,
}

impl Policy for WorkerPolicy {
    fn me(&self) -> Option<rpc::identity::Identity> {
        Some(self.me)
    }

    // The managers decide. A worker serves none of these calls.
    fn worker_exec(&self) -> bool {
        true
    }

    fn strict_workers(&self) -> bool {
        false
    }

    fn managers(&self) -> String {
        format!("{} shows which", Command::node_ls())
    }

    fn is_gone(&self, node: NodeId) -> bool {
        self.tls.revoked().is_gone(node)
    }
}

struct Running {
    manager: Manager,
    /// Task that waits for a failure of the store.
    store: Mutex<Option<JoinHandle<()>>>,
}

/// Switches this node between manager and worker.
pub struct ManagerRole {
    local: Arc<LocalNode>,
    /// This node's identity, replaced when its certificate is renewed.
    shared_identity: Arc<SharedIdentity>,
    dialer: Dialer,
    /// Services that each node offers to others.
    own: Routes,
    /// Managers known to the agent.
    managers: watch::Receiver<Vec<String>>,
    /// The manager that the agent's session is with.
    session: watch::Receiver<Option<String>>,
    service: SwappableService,
    now: ArcSwapOption<Running>,
}

impl ManagerRole {
    /// Serves with the running manager, if there is one.
    pub fn new(
        local: Arc<LocalNode>,
        shared_identity: Arc<SharedIdentity>,
        dialer: Dialer,
        own: Routes,
        agent: &Agent,
        manager: Option<Manager>,
    ) -> Self {
        let role = Self {
            local,
            shared_identity,
            dialer,
            own,
            managers: agent.watch_managers(),
            session: agent.watch_manager(),
            service: SwappableService::new(Calls::new(Routes::default())),
            now: ArcSwapOption::empty(),
        };
        match manager {
            Some(manager) => role.serve(manager),
            None => role.serve_none(),
        }
        role
    }

    /// Returns the service for other nodes.
    pub fn service(&self) -> SwappableService {
        self.service.clone()
    }

    /// Returns whether this node has a manager.
    pub fn runs(&self) -> bool {
        self.now.load().is_some()
    }

    /// Returns whether the manager votes.
    pub fn votes(&self) -> bool {
        self.now
            .load()
            .as_ref()
            .is_some_and(|now| now.manager.votes())
    }

    /// Starts the manager, which doesn't vote yet.
    ///
    /// # Errors
    /// If its store can't be opened.
    pub async fn start_manager(&self) -> Result<()> {
        if self.runs() {
            return Ok(());
        }
        let config = self
            .local
            .manager_config(&self.shared_identity.load(), self.dialer.clone())?;
        self.serve(Manager::start(config).await?);
        tracing::info!("this node is a manager now");
        Ok(())
    }

    fn serve(&self, manager: Manager) {
        self.service.replace(manager.routes(self.own.clone()));
        let control = &self.local.control;
        control.set(Some((manager.upstream(), manager.policy())));
        let (handle, failure) = (manager.handle().clone(), self.local.failure.clone());
        let store = support::task::spawn(async move {
            let why = handle.failure().await;
            failure.send_replace(Some(format!(
                "this manager's store has failed: {why}; containers run on; check its disk, then start clusterd again"
            )));
        });
        self.now.store(Some(Arc::new(Running {
            manager,
            store: Mutex::new(Some(store)),
        })));
    }

    /// Stops the manager after its removal from the consensus, and deletes its state.
    ///
    /// # Errors
    /// If the state can't be deleted. The next start tries again.
    pub async fn demote(&self) -> Result<()> {
        self.serve_none();
        self.end().await;
        self.local.remove_manager_state()?;
        tracing::info!("this node is a worker now");
        Ok(())
    }

    fn serve_none(&self) {
        let who = self.shared_identity.load().who.clone();
        let me = rpc::identity::Identity {
            cluster: who.cluster,
            node: who.node,
            role: Role::Worker,
        };
        let policy: Arc<dyn Policy> = Arc::new(WorkerPolicy {
            me,
            tls: self.dialer.tls().clone(),
        });
        let upstream = self.worker_upstream();
        self.service
            .replace(guard(self.own.clone(), policy.clone()));
        self.local.control.set(Some((upstream, policy)));
    }

    /// Returns the route to the managers that are known to the agent.
    pub fn worker_upstream(&self) -> Arc<dyn Upstream> {
        Workers::new(
            self.dialer.clone(),
            self.managers.clone(),
            self.session.clone(),
        )
    }

    /// Makes a new manager a voter.
    ///
    /// # Errors
    /// If the other managers don't add it.
    pub async fn join(&self, known: &[String], bound: Duration) -> Result<()> {
        let Some(now) = self.now.load_full() else {
            return Ok(());
        };
        now.manager
            .join(known, bound)
            .await
            .map_err(|status| anyhow!("{}", status.message()))
    }

    /// Removes this manager from the consensus.
    ///
    /// # Errors
    /// If it is the only manager, or the others don't agree.
    pub async fn resign(&self, bound: Duration) -> Result<()> {
        let Some(now) = self.now.load_full() else {
            return Ok(());
        };
        let (manager, node) = (&now.manager, now.manager.identity().node);
        let managers = manager.handle().managers();
        let mut voters = managers.iter().filter(|m| m.voter);
        // A manager that has received no member list yet may already count for the others.
        if !managers.is_empty() && voters.all(|m| m.peer.node_id == node) {
            anyhow::bail!(message!(
                "this is the cluster's only manager: its state is lost when it leaves";
                "do so with {command}" => leave_force()
            ));
        }
        manager
            .leave(bound)
            .await
            .map_err(|status| anyhow!("{}", status.message()))
    }

    /// Adds an address at which a user says a manager is. Does nothing on a worker.
    pub fn hint(&self, manager: &str) {
        if let Some(now) = self.now.load_full() {
            now.manager.hint(manager.to_owned());
        }
    }

    /// Asks the other managers and returns which can be reached. `None` on a worker.
    pub async fn quorum(&self) -> Option<manager::Quorum> {
        let now = self.now.load_full()?;
        Some(now.manager.quorum().await)
    }

    /// Collects the manager's metrics. `None` on a worker.
    pub fn metrics(
        &self,
    ) -> Option<futures_util::future::BoxFuture<'static, manager::metrics::Metrics>> {
        self.now.load().as_ref().map(|now| now.manager.metrics())
    }

    /// Returns the replicated state. `None` on a worker.
    pub fn handle(&self) -> Option<raft_store::Handle> {
        self.now
            .load()
            .as_ref()
            .map(|now| now.manager.handle().clone())
    }

    /// Returns the number of other managers that vote. `None` on a worker.
    pub fn other_voters(&self) -> Option<usize> {
        let now = self.now.load();
        let manager = &now.as_ref()?.manager;
        let node = manager.identity().node;
        let managers = manager.handle().managers();
        let others = managers
            .iter()
            .filter(|m| m.voter && m.peer.node_id != node);
        Some(others.count())
    }

    /// Transfers the lead and ends sessions, so that nothing waits for this manager.
    pub async fn retire(&self) {
        if let Some(now) = self.now.load_full() {
            now.manager.retire().await;
        }
    }

    /// Stops the manager. Its state stays.
    pub async fn end(&self) {
        let Some(now) = self.now.swap(None) else {
            return;
        };
        let store = now.store.lock().await.take();
        if let Some(store) = store {
            store.abort();
            // Aborted or finished.
            let _ = store.await;
        }
        now.manager.shutdown().await;
    }
}
