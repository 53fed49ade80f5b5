//! The actor's state, and the methods that need no other module of the reconciler.

use super::{
    command::Reply, context::Context, encryption::EncryptionState, ingress::IngressState,
    network_netns::NetworkNamespaces, problems::Problems, routes::RouteState,
    task_netns::TaskNetns,
};
use crate::{
    Attached, ContainerNet, Error, LocalNetworks, Protocol, PublishedPort, Report, Result, TaskId,
    View,
    dns::{server::Server, server::Shared},
    linux::{HostTable, NftSocket, Ns, PortReservation, ResolverSockets, TrialTarget, blocking},
    network_companion::{NetworkCompanion, saved_names},
    plan::{self, LocalTask, NodeState, TaskNetState},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::{Arc, PoisonError},
};
use tokio::{
    sync::watch,
    task::{JoinHandle, JoinSet},
    time::Instant,
};

/// Result of a job that worked on one task's namespace.
pub(super) enum JobResult {
    Attached(TaskId, Box<Result<TaskNetns>>),
    Detached(TaskId, Result<()>),
}

/// Progress of a task between attach and detach, with the callers that wait for it.
pub(super) enum Phase {
    Attaching(Vec<Reply<Attached>>),
    Attached,
    Detaching(Vec<Reply<()>>),
}

/// A task of this node.
pub(super) struct TaskEntry {
    pub local: LocalTask,
    pub phase: Phase,
    pub ns: Option<Ns>,
    pub nft: Option<NftSocket>,
    pub server: Option<Server>,
    pub sockets: Option<ResolverSockets>,
    pub reservations: Vec<PortReservation>,
}

impl TaskEntry {
    /// Returns what the agent needs to start the task's container.
    pub fn attached(&self, context: &Context) -> Result<Attached> {
        let sockets = self
            .sockets
            .as_ref()
            .ok_or_else(|| Error::UnknownTask(self.local.net.id.clone()))?;
        Ok(Attached {
            netns: context.task_path(&self.local.net.id),
            dns_fds: sockets.duplicate()?,
            gateway_addr: self.local.gateway_addr,
            host_addr: plan::gateway_of(context.params.pool),
        })
    }
}

/// A container of the node on overlay networks.
pub(super) struct GuestEntry {
    /// Settings that `actual` belongs to.
    pub net: Arc<ContainerNet>,
    pub nft: NftSocket,
    pub actual: TaskNetState,
}

/// Reply to send after the next reconciliation.
pub(super) enum PendingReply {
    Done(Reply<()>),
    Attached(TaskId, Vec<Reply<Attached>>),
    Detached(Vec<Reply<()>>, Vec<Error>),
}

impl PendingReply {
    /// Sends [`Error::Stopped`] to all callers.
    pub fn refuse(self) {
        match self {
            Self::Done(reply) => {
                let _ = reply.send(Err(Error::Stopped));
            }
            Self::Attached(_, replies) => {
                for reply in replies {
                    let _ = reply.send(Err(Error::Stopped));
                }
            }
            Self::Detached(replies, _) => {
                for reply in replies {
                    let _ = reply.send(Err(Error::Stopped));
                }
            }
        }
    }
}

/// State owned by the actor.
pub(super) struct State {
    pub context: Arc<Context>,
    pub tasks: BTreeMap<TaskId, TaskEntry>,
    /// Networks of the node's own containers.
    pub local: Option<Arc<LocalNetworks>>,
    pub guests: BTreeMap<TaskId, GuestEntry>,
    pub networks: NetworkNamespaces,
    /// The node's network state as last read or changed.
    pub actual: NodeState,
    /// State left by an earlier daemon. It is kept until adoption is finished, because the agent may
    /// still adopt the tasks it belongs to. Empty afterwards.
    pub inherited: NodeState,
    pub view: Arc<View>,
    /// The view that the current DNS zones were made from.
    pub zones_view: Arc<View>,
    pub dns: Arc<Shared>,
    pub ingress: IngressState,
    pub guards: crate::linux::GuardTables,
    /// Limits that apply to the ports of local tasks.
    pub port_guards: Vec<crate::PortGuard>,

    pub routes: RouteState,
    pub encryption: EncryptionState,
    pub companion: Arc<NetworkCompanion>,
    pub saved_names: saved_names::Writer,
    /// Published ports, each with true if it is open over IPv6.
    pub ipv6_ports: BTreeMap<(Protocol, u16), bool>,
    pub jobs: JoinSet<JobResult>,
    pub pending: Vec<PendingReply>,
    /// Gateway addresses of tasks that may still be adopted.
    pub unclaimed_addrs: BTreeSet<Ipv4Addr>,
    /// Gateway address assigned last.
    pub last_gateway_addr: Ipv4Addr,
    pub adoption_finished: bool,
    /// Check of the host's firewalls that was started last.
    pub firewalls: Option<JoinHandle<()>>,
    /// Findings for the managers.
    pub report: watch::Sender<Report>,
    pub problems: Problems,
    pub next_resync: Instant,
    /// Until then, changes of virtual addresses that only spread load are collected.
    pub vip_pause_end: Instant,
    /// True while such changes wait.
    pub are_vips_behind: bool,
}

impl State {
    pub fn locals(&self) -> impl Iterator<Item = &LocalTask> {
        self.tasks.values().map(|entry| &entry.local)
    }

    /// Returns false while the names of an earlier daemon are better than the view's, which may be empty after a loss.
    pub fn has_names(&self) -> bool {
        self.adoption_finished || !self.view.networks.is_empty()
    }

    /// Reserves a port of the host, unless one of the node's own containers publishes it.
    pub async fn reserve_port(&self, port: PublishedPort) -> Result<PortReservation> {
        match self
            .local
            .as_ref()
            .and_then(|local| local.registry.container_with(&port.into()))
        {
            Some(holder) => Err(Error::PortTaken {
                protocol: port.protocol,
                port: port.published,
                holder,
            }),
            None => PortReservation::take(&self.context.thread, port).await,
        }
    }

    /// Returns the desired state of one task's namespace, as if the task were attached.
    pub fn desired_task(&self, local: &LocalTask) -> TaskNetState {
        let attached = LocalTask {
            attached: true,
            ..local.clone()
        };
        plan::desired(&self.context.params, &self.view, [&attached])
            .tasks
            .remove(&local.net.id)
            .unwrap_or_default()
    }

    /// Returns the namespace of a task, with the second address that the proxies' connections get.
    pub fn trial_target(&self, id: &TaskId) -> TrialTarget {
        let task = self.actual.tasks.get(id);
        TrialTarget {
            netns: self.context.task_path(id),
            fallback: task.and_then(|task| Some(task.route_fallback.as_ref()?.to)),
        }
    }

    /// Removes the host's and the networks' ends of a task's links from the remembered state.
    pub fn forget_links(&mut self, id: &TaskId) {
        let (veth, port) = (plan::host_veth(id), plan::network_port(id));
        for state in [&mut self.actual, &mut self.inherited] {
            state.host.veths.remove(&veth);
            for network in state.networks.values_mut() {
                network.ports.remove(&port);
            }
        }
    }

    /// Runs `f` on the host's nftables table, on a thread where it may block.
    pub async fn with_table<T: Send + 'static>(
        &self,
        f: impl FnOnce(&mut HostTable) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let table = self.context.table.clone();
        blocking(move || f(&mut table.lock().unwrap_or_else(PoisonError::into_inner))).await
    }
}
