//! Attaches and adopts tasks: checks and reservations before the job that sets up the task's namespace, and what
//! follows it.

use super::{
    command::Reply,
    companion::resolver_key,
    state::{JobResult, PendingReply, Phase, State, TaskEntry},
    task_netns::{TaskNetns, TaskNetnsRequest, set_up_task_netns},
};
use crate::{
    Attached, Error, Protocol, Result, TaskId, TaskNet,
    dns::{server::Server, upstream::Forwarding, zone::Client},
    linux::{Ns, PortReservation, Rtnl, address_of, link_exists},
    plan::{self, FIRST_IF, GATEWAY_IF, LocalTask, PeerNs},
};
use std::{net::Ipv4Addr, os::fd::OwnedFd, sync::Arc};

impl State {
    pub async fn attach(
        &mut self,
        task: Arc<TaskNet>,
        adopted: Option<Vec<OwnedFd>>,
        reply: Reply<Attached>,
    ) {
        if let Some(entry) = self.tasks.get_mut(&task.id) {
            if *entry.local.net != *task {
                let _ = reply.send(Err(Error::BadTask {
                    task: task.id.clone(),
                    reason: "is attached with other settings; detach it first".into(),
                }));
                return;
            }
            match &mut entry.phase {
                Phase::Attaching(replies) => replies.push(reply),
                Phase::Attached => {
                    self.pending
                        .push(PendingReply::Attached(task.id.clone(), vec![reply]));
                }
                Phase::Detaching(_) => {
                    let _ = reply.send(Err(Error::Busy(task.id.clone())));
                }
            }
            return;
        }
        match self.reserve(&task, adopted.is_some()).await {
            Ok((local, reservations)) => {
                let entry = TaskEntry {
                    local,
                    phase: Phase::Attaching(vec![reply]),
                    ns: None,
                    nft: None,
                    server: None,
                    sockets: None,
                    reservations,
                };
                self.start_attach_job(entry, adopted).await;
            }
            Err(e) => {
                let _ = reply.send(Err(e));
            }
        }
    }

    /// Validates a task, then reserves its gateway address and published ports. Reserves nothing on failure.
    async fn reserve(
        &mut self,
        task: &Arc<TaskNet>,
        adopting: bool,
    ) -> Result<(LocalTask, Vec<PortReservation>)> {
        plan::validate_task(&self.view, task)?;
        self.follow_data_path().await?;
        for port in &task.ports {
            if let Some(other) = self.publisher(port.protocol, port.published) {
                return Err(Error::PortTaken {
                    protocol: port.protocol,
                    port: port.published,
                    holder: format!("task {other}"),
                });
            }
        }
        let mut networks = task.networks.iter();
        let is_encrypted = |id| {
            self.view
                .networks
                .get(id)
                .is_some_and(|network| network.encrypted || self.view.data_path.encrypted)
        };
        if networks.any(|attachment| is_encrypted(&attachment.network)) {
            match self.open_tunnel().await {
                // The next reconciliation tries again.
                Err(e) if adopting => {
                    tracing::warn!(error = %e, "can't open the encrypted link of an adopted task yet");
                }
                opened => opened?,
            }
        }
        let path = self.context.task_path(&task.id);
        let existing = Ns::open(&path);
        if adopting && existing.is_err() {
            return Err(Error::NamespaceGone {
                task: task.id.clone(),
                path,
            });
        }
        let pool = self.context.params.pool;
        let mut has_gateway_if =
            !self.context.params.kernel.can_share_link && !task.networks.is_empty();
        let mut earlier_addr = None;
        if let Ok(ns) = &existing {
            let rtnl = Rtnl::open(ns)?;
            has_gateway_if |= link_exists(&rtnl, GATEWAY_IF).await?;
            earlier_addr = self.earlier_gateway_addr(task, &rtnl).await?;
        }
        let taken = |addr: Ipv4Addr| self.locals().any(|local| local.gateway_addr == addr);
        let gateway_addr = match earlier_addr.filter(|addr| pool.contains(addr) && !taken(*addr)) {
            Some(addr) => addr,
            None => {
                let mut used = self.unclaimed_addrs.clone();
                used.extend(self.locals().map(|local| local.gateway_addr));
                plan::next_address(pool, &used, self.last_gateway_addr)?
            }
        };
        let mut reservations = Vec::new();
        for port in &task.ports {
            match self.reserve_port(*port).await {
                Ok(reservation) => reservations.push(reservation),
                // The host's rules lead the port to the adopted task, even if another program has bound it.
                Err(e) if adopting => {
                    tracing::warn!(error = %e, "can't reserve an adopted task's port");
                }
                Err(e) => return Err(e),
            }
        }
        self.last_gateway_addr = gateway_addr;
        self.unclaimed_addrs.remove(&gateway_addr);
        let local = LocalTask {
            net: task.clone(),
            gateway_addr,
            has_gateway_if,
            attached: false,
        };
        Ok((local, reservations))
    }

    /// Returns the gateway address that an earlier daemon has given to a task. `rtnl` is a connection to its namespace.
    async fn earlier_gateway_addr(&self, task: &TaskNet, rtnl: &Rtnl) -> Result<Option<Ipv4Addr>> {
        let mut own = address_of(rtnl, GATEWAY_IF).await?;
        if own.is_none() && task.networks.is_empty() {
            own = address_of(rtnl, FIRST_IF).await?;
        }
        // With a shared link, only the host has the address.
        let routed = self.actual.host.veths.get(&plan::host_veth(&task.id));
        Ok(own.map(|own| own.addr()).or(routed.copied().flatten()))
    }

    /// Returns the local task that publishes a port.
    fn publisher(&self, protocol: Protocol, published: u16) -> Option<&TaskId> {
        self.locals()
            .map(|local| &local.net)
            .find(|net| {
                net.ports
                    .iter()
                    .any(|p| (p.protocol, p.published) == (protocol, published))
            })
            .map(|net| &net.id)
    }

    /// Sets up the task's networks, then starts the job that sets up its namespace.
    async fn start_attach_job(&mut self, entry: TaskEntry, adopted: Option<Vec<OwnedFd>>) {
        let id = entry.local.net.id.clone();
        let desired = self.desired_task(&entry.local);
        self.tasks.insert(id.clone(), entry);
        self.prepare_networks(&id).await;
        let networks = desired
            .links
            .values()
            .filter_map(|link| match link.peer_ns {
                PeerNs::Network(vni) => Some((vni, self.networks.get(&vni)?.clone())),
                PeerNs::Host => None,
            })
            .collect();
        // No new sockets can be bound while the companion holds those of an earlier daemon.
        let adopted = adopted.filter(|fds| !fds.is_empty());
        let adopted = adopted.or_else(|| Some(self.companion.sockets(&resolver_key(&id))));
        let request = TaskNetnsRequest {
            id: id.clone(),
            desired,
            networks,
            adopted,
        };
        let context = self.context.clone();
        self.jobs.spawn(async move {
            let built = set_up_task_netns(&context, request).await;
            JobResult::Attached(id, Box::new(built))
        });
    }

    /// Takes over the result of an attach job and starts the task's resolver.
    pub fn on_attached(&mut self, id: TaskId, built: Result<TaskNetns>) {
        let Some(mut entry) = self.tasks.remove(&id) else {
            return;
        };
        let Phase::Attaching(replies) = std::mem::replace(&mut entry.phase, Phase::Attached) else {
            return;
        };
        // The resolver answers at once, also before the next reconciliation.
        self.update_zones();
        let client = Client::new(&entry.local.net, &self.view);
        let task = &entry.local.net;
        let served = built.and_then(|built| {
            if task.isolated {
                return Ok((built, None));
            }
            self.put_resolver(task, &built.sockets)?;
            let forwarding = Forwarding::of_task(task, &self.view, built.ns.clone());
            let server = Server::start(&built.sockets, client, self.dns.clone(), forwarding)?;
            Ok((built, Some(server)))
        });
        match served {
            Ok((built, server)) => {
                entry.local.attached = true;
                // The view may have changed since the job started. The next reconciliation applies the rest.
                let state = built.state;
                for link in state.links.values() {
                    match link.peer_ns {
                        PeerNs::Host => {
                            let addr = link.addr.map(|net| net.addr());
                            self.actual.host.veths.insert(link.peer.clone(), addr);
                        }
                        PeerNs::Network(vni) => {
                            let network = self.actual.networks.entry(vni).or_default();
                            network.ports.insert(link.peer.clone(), true);
                        }
                    }
                }
                if let Some(shared) = &state.shared_link {
                    let veths = &mut self.actual.host.veths;
                    veths.insert(shared.host_veth.clone(), Some(shared.outer));
                }
                self.actual.tasks.insert(id.clone(), state);
                entry.ns = Some(built.ns);
                entry.nft = Some(built.nft);
                entry.sockets = Some(built.sockets);
                entry.server = server;
                self.tasks.insert(id.clone(), entry);
                self.pending.push(PendingReply::Attached(id, replies));
            }
            Err(e) => refuse_all(replies, e),
        }
    }
}

/// Sends one failure to all callers: the error itself to the last, its text to the others.
pub(super) fn refuse_all(mut replies: Vec<Reply<Attached>>, error: Error) {
    let last = replies.pop();
    for reply in replies {
        let _ = reply.send(Err(error.as_text()));
    }
    if let Some(reply) = last {
        let _ = reply.send(Err(error));
    }
}
