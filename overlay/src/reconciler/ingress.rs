//! Published ports that every node accepts: reserves them on the host, and keeps the link to the other nodes and the
//! rules as desired.

use super::state::State;
use crate::{
    Error, Protocol, PublishedPort, Result, TakenPort, TaskId,
    linux::{
        IngressTable, PortReservation, blocking, create_ingress_link, delete_ingress_link,
        set_ingress_nodes, set_sysctl,
    },
    plan::{INGRESS_IF, INGRESS_VNI, IngressNode, IngressRules},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::{Arc, Mutex, PoisonError},
};

/// State of the published ports on the host.
pub(super) struct IngressState {
    table: Arc<Mutex<IngressTable>>,
    /// Reserved ports, or the program that uses the port, to which it is left.
    ports: BTreeMap<(Protocol, u16), Result<PortReservation, String>>,
    /// Nodes with a way to them. `None` before the link exists.
    nodes: Option<BTreeSet<Ipv4Addr>>,
}

impl IngressState {
    pub fn new(table: IngressTable) -> Self {
        Self {
            table: Arc::new(Mutex::new(table)),
            ports: BTreeMap::new(),
            nodes: None,
        }
    }

    /// Returns true if this node accepts a port.
    pub fn is_open(&self, port: &(Protocol, u16)) -> bool {
        self.ports.get(port).is_some_and(Result::is_ok)
    }

    /// Returns true if a port is left to another program.
    pub fn is_taken(&self, port: &(Protocol, u16)) -> bool {
        self.ports.get(port).is_some_and(Result::is_err)
    }

    /// Has the next reconciliation check the link, its routes and the routing rules.
    pub fn check_link(&mut self) {
        if !self.ports.is_empty() {
            self.nodes = None;
        }
    }

    /// Has the next reconciliation replace the table if another program has changed it.
    pub async fn check_table(&self) -> Result<()> {
        match self.ports.is_empty() {
            true => Ok(()),
            false => self.with_table(IngressTable::resync).await,
        }
    }

    /// Looks at the kernel's state again with the next reconciliation, and tries refused ports again.
    pub async fn resync(&mut self) -> Result<()> {
        self.check_link();
        let checked = self.check_table().await;
        self.ports.retain(|_, reservation| reservation.is_ok());
        checked
    }

    /// Runs `f` on the table, on a thread where it may block.
    async fn with_table(
        &self,
        f: impl FnOnce(&mut IngressTable) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        let table = self.table.clone();
        blocking(move || f(&mut table.lock().unwrap_or_else(PoisonError::into_inner))).await
    }
}

impl State {
    /// Brings the host to the desired state. Waits until all tasks are adopted: until then, the rules of the earlier daemon
    /// stay. The ports `unguarded` stay closed.
    pub async fn reconcile_ingress(&mut self, unguarded: &BTreeSet<(Protocol, u16)>) -> Result<()> {
        if !self.adoption_finished {
            return Ok(());
        }
        let ingress = self.view.ingress.clone();
        if ingress.ports.is_empty() {
            return match self.ingress.ports.is_empty() && self.ingress.nodes.is_some() {
                true => Ok(()),
                false => self.remove_ingress().await,
            };
        }
        let wanted = ingress.ports.keys().filter(|it| !unguarded.contains(it));
        self.reserve_ports(wanted).await;
        let own = self.context.params.vtep;
        let mut others = ingress.nodes.clone();
        others.remove(&own);
        // Without the link, the ports still lead to this node's own tasks.
        let linked = self.link_nodes(others).await;
        let locals = self.locals().filter(|local| local.attached);
        let locals: BTreeMap<TaskId, Ipv4Addr> = locals
            .map(|local| (local.net.id.clone(), local.gateway_addr))
            .collect();
        let closed = ingress.ports.keys().copied();
        let closed = closed.filter(|port| !self.ingress.is_open(port));

        let node = IngressNode {
            addr: own,
            local_addr: self.context.params.local_addr,
            segment_max: self.context.params.segment_max(),
        };
        let rules = IngressRules::new(node, &ingress, &locals, &closed.collect());
        let set = |table: &mut IngressTable| table.set(rules);
        self.ingress.with_table(set).await.and(linked)
    }

    /// Creates the link to the other nodes, and the ways to them.
    async fn link_nodes(&mut self, others: BTreeSet<Ipv4Addr>) -> Result<()> {
        if self.ingress.nodes.as_ref() == Some(&others) {
            return Ok(());
        }
        let (context, params) = (&self.context, &self.context.params);
        let underlay = match params.encrypts_all {
            true => self.encryption.underlay(),
            false => Ok(&*context.rtnl),
        };
        let vxlan = params.vxlan(INGRESS_VNI, params.ingress_mtu(), false);
        create_ingress_link(&context.host, &context.rtnl, underlay, &vxlan, params.vtep).await?;
        let loose = || {
            // The senders are clients, whose addresses are routed elsewhere.
            set_sysctl(&format!("ipv4/conf/{INGRESS_IF}/rp_filter"), "2");
            // Replies to the node's own programs that connect through the loopback.
            set_sysctl(&format!("ipv4/conf/{INGRESS_IF}/route_localnet"), "1");
        };
        context.thread.run(loose).await?;
        set_ingress_nodes(&context.rtnl, &others).await?;
        self.ingress.nodes = Some(others);
        Ok(())
    }

    /// Reserves new ports and frees those that are no longer published.
    async fn reserve_ports(&mut self, wanted: impl Iterator<Item = &(Protocol, u16)>) {
        let wanted: BTreeSet<(Protocol, u16)> = wanted.copied().collect();
        self.ingress.ports.retain(|port, _| wanted.contains(port));
        for (protocol, published) in wanted {
            if self.ingress.ports.contains_key(&(protocol, published)) {
                continue;
            }
            let port = PublishedPort {
                protocol,
                published,
                target: published,
            };
            let reservation = match self.reserve_port(port).await {
                Ok(reservation) => Ok(reservation),
                Err(error) => {
                    tracing::warn!(%error, "a published port of the cluster is not accepted on this node");
                    Err(match error {
                        Error::PortTaken { holder, .. } => holder,
                        error => error.to_string(),
                    })
                }
            };
            self.ingress
                .ports
                .insert((protocol, published), reservation);
        }
        self.report_ports();
    }

    /// Tells the managers which ports are left to programs of this node.
    fn report_ports(&self) {
        let taken = self.ingress.ports.iter().filter_map(|(key, held)| {
            Some(TakenPort {
                protocol: key.0,
                port: key.1,
                holder: held.as_ref().err()?.clone(),
            })
        });
        let taken: Vec<TakenPort> = taken.collect();
        self.report.send_if_modified(|report| {
            let is_new = report.taken_ports != taken;
            report.taken_ports = taken;
            is_new
        });
    }

    /// Removes the rules, the link and the reservations.
    pub async fn remove_ingress(&mut self) -> Result<()> {
        self.ingress.ports.clear();
        self.report_ports();
        let errors = [
            self.ingress.with_table(IngressTable::remove).await,
            delete_ingress_link(&self.context.rtnl).await,
        ];
        let errors: Vec<Error> = errors.into_iter().filter_map(Result::err).collect();
        self.ingress.nodes = errors.is_empty().then(BTreeSet::new);
        Error::all(errors)
    }
}
