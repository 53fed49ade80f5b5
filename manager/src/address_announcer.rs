//! Announces this manager's address to the other managers after it has changed.
//!
//! ```text
//! the membership has another address of this manager:
//!   this manager leads     ─► it changes the membership
//!   another manager leads  ─► this manager tells each manager its address, so that they can reach it even without a
//!                             majority that could change the membership; then it asks the leader to change it
//! a user names a manager's address (a hint) ─► this manager and that one exchange their addresses
//! ```
//!
//! Hints are for the case that most managers moved at once and none finds another. An announced address is used until
//! the membership contains it, or the manager stops. A caller with the identity of a manager that still answers at its
//! known address is a copy of that machine, and is refused.

use crate::local_node::LocalNode;
use crate::membership_client::join_raft;
use crate::raft_client::client;
use api::convert;
use api::message;
use api::model::NodeId;
use api::proto::raft_client::RaftClient;
use api::proto::{AnnounceReply, AnnounceRequest, HealthRequest};
use bytes::Bytes;
use futures_util::future::join_all;
use rpc::messages::refusal;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status};

/// Interval of the checks.
const LOOK: Duration = Duration::from_secs(1);
/// Timeout of one announcement.
const TELL_BOUND: Duration = Duration::from_secs(3);
/// Timeout of the leader's change of the membership.
const CHANGE_BOUND: Duration = Duration::from_secs(8);
/// Timeout of the check whether a manager still answers at its known address.
const PROBE_BOUND: Duration = Duration::from_millis(1_500);
/// Maximum number of hints without an answer.
const HINTS: usize = 16;

/// Addresses at which a user says managers are, `host:port`. An address is removed once a manager answers there.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    all: Mutex<BTreeSet<String>>,
    news: Notify,
}

impl Hints {
    /// Adds a hint. Above the maximum, another one is dropped.
    pub fn add(&self, addr: String) {
        let mut all = self.all.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= HINTS {
            all.pop_first();
        }
        all.insert(addr);
        drop(all);
        self.news.notify_one();
    }

    fn read(&self) -> BTreeSet<String> {
        self.all
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn answered(&self, addr: &str) {
        self.all
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(addr);
    }
}

/// Tells other managers this one's address.
#[derive(Clone)]
pub(crate) struct AddressAnnouncer {
    pub local: LocalNode,
    pub hints: Arc<Hints>,
}

impl AddressAnnouncer {
    /// Runs until it is stopped.
    pub async fn run(self, stop: CancellationToken) {
        let mut told = String::new();
        loop {
            if let Err(status) = self.step().await {
                let why = status.message();
                // Log the same failure only once.
                if told != why {
                    tracing::warn!(addr = %self.local.addr, "the other managers don't know this manager's address yet: {why}");
                    why.clone_into(&mut told);
                }
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(LOOK) => {}
                () = self.hints.news.notified() => {}
            }
        }
    }

    async fn step(&self) -> Result<(), Status> {
        let known = self.local.handle.manager_addresses();
        let is_stale = known
            .get(&self.local.id)
            .is_some_and(|at| *at != self.local.addr);
        let hints = self.hints.read();
        if !is_stale && hints.is_empty() {
            return Ok(());
        }
        if is_stale && self.local.handle.leadership().borrow().own {
            tracing::info!(addr = %self.local.addr, "this manager leads and has a new address");
            let changed = self
                .local
                .handle
                .add_manager(self.local.id, self.local.addr.clone());
            return changed
                .await
                .map_err(|e| Status::unavailable(e.to_string()));
        }
        let others: BTreeMap<NodeId, String> = known
            .into_iter()
            .filter(|(node, _)| is_stale && *node != self.local.id)
            .collect();
        let tell = others
            .iter()
            .map(|(node, addr)| async move { self.tell(addr, Some(*node)).await.map(drop) });
        let meet = hints.iter().map(|addr| self.meet(addr));
        let (told, met) = tokio::join!(join_all(tell), join_all(meet));
        let refused = told
            .into_iter()
            .chain(met)
            .filter_map(Result::err)
            .find(|status| status.code() == tonic::Code::AlreadyExists);
        if let Some(status) = refused {
            return Err(status);
        }
        if !is_stale {
            return Ok(());
        }
        let at: Vec<String> = self
            .local
            .handle
            .manager_addresses()
            .into_iter()
            .filter(|(node, _)| *node != self.local.id)
            .map(|(_, addr)| addr)
            .collect();
        join_raft(
            &self.local.dialer,
            &at,
            &self.local.addr,
            &self.local.boot_id,
            CHANGE_BOUND,
        )
        .await
        .map(drop)
    }

    /// Tells the manager at `addr` this one's address. Without a `node`, any manager may answer there.
    async fn tell(&self, addr: &str, node: Option<NodeId>) -> Result<AnnounceReply, Status> {
        let channel = match node {
            Some(node) => self.local.dialer.node(addr, node),
            None => self.local.dialer.manager(addr),
        };
        let request = AnnounceRequest {
            addr: self.local.addr.clone(),
            instance: self.local.boot_id.clone(),
        };
        match timeout(TELL_BOUND, RaftClient::new(channel).announce(request)).await {
            Ok(reply) => reply.map(tonic::Response::into_inner),
            Err(_) => Err(Status::unavailable(format!("{addr} does not answer"))),
        }
    }

    /// Finds out which manager is at a hinted address.
    async fn meet(&self, addr: &str) -> Result<(), Status> {
        let reply = self.tell(addr, None).await?;
        let node = convert::node_id(&reply.node_id).map_err(|e| Status::internal(e.to_string()))?;
        tracing::info!(%node, addr, "found a manager at the given address");
        self.local.handle.report_address(node, addr.to_owned());
        self.hints.answered(addr);
        Ok(())
    }

    /// Handles another manager's announcement.
    pub async fn hear(
        &self,
        node: NodeId,
        request: AnnounceRequest,
    ) -> Result<AnnounceReply, Status> {
        check_addr(&request.addr)?;
        self.refuse_copy(node, &request.addr, &request.instance)
            .await?;
        self.local.handle.report_address(node, request.addr);
        Ok(AnnounceReply {
            node_id: convert::id_bytes(self.local.id.0),
            addr: self.local.addr.clone(),
        })
    }

    /// Refuses a second machine with a manager's identity, if the first still answers at its known address.
    pub async fn refuse_copy(
        &self,
        node: NodeId,
        addr: &str,
        instance: &Bytes,
    ) -> Result<(), Status> {
        let Some(known) = self.local.handle.manager_addresses().remove(&node) else {
            return Ok(());
        };
        if known == addr || instance.is_empty() {
            return Ok(());
        }
        let mut client = client(self.local.dialer.node(&known, node));
        let Ok(Ok(health)) = timeout(PROBE_BOUND, client.health(HealthRequest {})).await else {
            return Ok(());
        };
        let first = health.into_inner().instance;
        if first.is_empty() || first == *instance {
            return Ok(());
        }
        tracing::error!(%node, first = known, second = addr, "two machines have the identity of a manager");
        Err(refusal(
            Code::AlreadyExists,
            message!(
                "two machines have the identity of manager {node}: the one at {known} is connected, this one calls from {addr}";
                "is this a cloned disk? run {command} on the copy, then join it again" => leave_force()
            ),
        ))
    }
}

/// Refuses an address that isn't `host:port`.
pub(crate) fn check_addr(addr: &str) -> Result<(), Status> {
    let is_fine = addr.len() < 256
        && addr
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok());
    match is_fine {
        true => Ok(()),
        false => Err(Status::invalid_argument(format!(
            "{addr:?} is not HOST:PORT of a manager"
        ))),
    }
}
