//! Agent that runs before the node's keys are available. It keeps the node's containers running while a manager is
//! locked.

use crate::description::describe;
use crate::identity::{Identity, SharedIdentity};
use crate::local_node::LocalNode;
use agent::{Agent, LeaveReport};
use anyhow::{Context, Result};
use api::model::{NodeId, Role};
use api::proto::Hello;
use rpc::dialer::Dialer;
use std::sync::{Arc, OnceLock};

/// Agent without connections to other nodes.
pub struct DisconnectedAgent {
    shared_identity: Arc<SharedIdentity>,
    agent: Agent,
    /// Set once the agent may connect.
    dialer: Arc<OnceLock<Dialer>>,
}

impl DisconnectedAgent {
    /// Starts the agent.
    ///
    /// # Errors
    /// If it can't start.
    pub async fn start(local: &LocalNode, identity: Identity) -> Result<Self> {
        let shared_identity = Arc::new(SharedIdentity::from_pointee(identity));
        let dialer = Arc::default();
        let agent = start_agent(local, &shared_identity, &dialer).await?;
        Ok(Self {
            shared_identity,
            agent,
            dialer,
        })
    }

    /// Connects the agent to the managers with this identity.
    pub fn go_on(self, identity: Identity, dialer: Dialer) -> (Arc<SharedIdentity>, Agent) {
        self.shared_identity.store(Arc::new(identity));
        // Never set before.
        let _ = self.dialer.set(dialer);
        (self.shared_identity, self.agent)
    }

    pub fn agent(&self) -> &Agent {
        &self.agent
    }

    /// Returns this node's id.
    pub fn node(&self) -> NodeId {
        self.shared_identity.load().who.node
    }

    /// Stops the agent. Containers and networks stay.
    pub async fn shutdown(self) {
        self.agent.shutdown().await;
    }

    /// Stops the agent and removes all its containers and networks.
    pub async fn leave(self) -> LeaveReport {
        self.agent.leave().await
    }
}

async fn start_agent(
    local: &LocalNode,
    shared_identity: &Arc<SharedIdentity>,
    dialer: &Arc<OnceLock<Dialer>>,
) -> Result<Agent> {
    let boot_id = local.boot_id()?;
    let boot = String::from_utf8_lossy(&boot_id).into_owned();
    let mut who = shared_identity.load().who.clone();
    let own = who.endpoint();
    if who.role == Role::Manager && !who.managers.contains(&own) {
        // The other managers may have moved, or there are none.
        who.managers.push(own);
    }
    let mut network = overlay::Config::new(local.paths.run.clone(), who.addr);
    network.local_addr = who.local_addr();
    network.vxlan_port = who.data_path.port;
    if let Some(pool) = who.data_path.gateway_pool {
        network.gateway_pools = vec![pool];
    }
    let overlay = overlay::Overlay::start_with(network, local.engine.networks().local()).await?;
    let connect = {
        let dialer = dialer.clone();
        Arc::new(move |addr: String| {
            let channel = dialer.get().map(|dialer| dialer.session(&addr));
            let done: futures_util::future::BoxFuture<
                'static,
                anyhow::Result<tonic::transport::Channel>,
            > = Box::pin(async move { channel.with_context(crate::control::locked) });
            done
        })
    };
    let hostname = local.hostname.clone();
    let generic_resources = local.generic_resources.clone();
    let shared_identity = shared_identity.clone();
    let hello = Arc::new(move || {
        let identity = shared_identity.load();
        let mut description = describe(&hostname, &generic_resources);
        description.data_path_port = identity.who.data_path.port;
        Hello {
            instance: boot_id.clone(),
            description: Some((&description).into()),
            addr: u32::from(identity.who.addr),
            port: u32::from(identity.who.port),
            cert_pem: identity.cert_pem.clone(),
        }
    });
    let config = agent::Config {
        defects: crate::checks::defects,
        state_dir: local.paths.state.clone(),
        runtime: local.engine.runtime().clone(),
        volumes: local.engine.volumes().clone(),
        observer: local.engine.task_observer(),
        keeps_history: local.keeps_history,
        is_building: Box::new({
            let builder = local.docker.builder.clone();
            move || builder.is_building()
        }),
        images: local.images.clone(),
        overlay,
        data_path: agent::DataPathEnd {
            addr: who.addr,
            local: who.local_addr(),
            port: who.data_path.port,
        },
        hostname: local.hostname.clone(),
        boot,
        connect,
        hello,
        managers: who.managers,
    };
    Ok(Agent::start(config).await?)
}
