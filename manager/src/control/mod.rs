//! API of clusterctl. The leader serves it; the proxy in front forwards all calls to the leader.
//!
//! Invariants: a read sees each write that was acknowledged before it, unless the caller accepts a stale state. A
//! change is one transaction, computed from a state that was read after the call arrived, and computed again when that
//! state has changed. A refused call has changed nothing.

mod address;
mod alerts;
mod backup_stream;
mod backups;
mod ca;
mod caller;
mod certificates;
pub(crate) mod clones;
mod cluster;
mod consent;
mod container_addresses;
mod deploy_images;
mod disks;
mod dns;
mod doctor;
mod events;
mod exec;
mod external_volumes;
mod findings;
mod history;
mod images;
mod log_gaps;
mod log_order;
mod log_source;
mod log_tails;
mod logins;
mod logs;
mod managers;
pub(crate) mod metrics;
mod networks;
mod node_work;
mod nodes;
pub(crate) mod one_off;
mod past_logs;
mod payloads;
mod permission;
mod powers;
mod rebalance;
mod redact;
mod releases;
mod repositories;
mod restart;
mod roles;
mod route_ports;
mod routes;
mod scheduled_jobs;
mod service;
mod services;
mod sources;
mod stack_locks;
mod stack_view;
mod stacks;
mod status;
mod stops;
mod tasks;
mod texts;
mod tunnel;
mod uploads;
mod users;
mod volumes;
mod worker_view;

use crate::leader::{Change, Leader, actor};
use api::model::{Cure, Message, NodeId, Timestamp};
use api::proto::Candidates;
use api::state::State;
use planner::refusal::Refusal;
use planner::sources::upload_rate::UploadRate;
use rpc::auth::Principal;
use rpc::proxy::STALE_HEADER;
use rpc::remarks::{self, InDoubt};
use stack_locks::Turns;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tonic::{Request, Response, Status};

/// Implementation of the service, and the context of one request.
#[derive(Clone)]
pub(crate) struct Control {
    leader: Arc<Leader>,
    /// The call is answered from this manager's own state, which may be stale.
    stale: bool,
    /// Worker at which the call has entered the cluster. `None` for a manager.
    worker: Option<NodeId>,
    /// User behind the call.
    principal: Principal,
    /// Serialises changes of each stack: a removal depends on what another change creates.
    stacks: Turns,
    images: Arc<images::ImageLookups>,
    logins: Arc<logins::Throttle>,
    one_offs: Arc<one_off::Calls>,
    upload_rate: Arc<Mutex<UploadRate>>,
    /// Lines for the user, which the reply carries.
    remarks: Arc<Mutex<Vec<Message>>>,
    /// Treatment of a doubt about the right copy of a volume.
    in_doubt: InDoubt,
    /// The facts of the request that decide on consent.
    consent: consent::Given,
}

impl std::ops::Deref for Control {
    type Target = Arc<Leader>;

    fn deref(&self) -> &Self::Target {
        &self.leader
    }
}

impl Control {
    pub fn new(leader: Arc<Leader>) -> Self {
        Self {
            leader,
            stale: false,
            worker: None,
            principal: Principal::of_node(None),
            stacks: Turns::default(),
            images: Arc::default(),
            logins: Arc::default(),
            one_offs: Arc::default(),
            upload_rate: Arc::default(),
            remarks: Arc::default(),
            in_doubt: InDoubt::Ask,
            consent: consent::Given::default(),
        }
    }

    /// Returns a copy that honours the request's `stale` header.
    fn as_asked<T>(&self, request: &Request<T>) -> Self {
        Self {
            stale: request.metadata().contains_key(STALE_HEADER),
            remarks: Arc::default(),
            in_doubt: InDoubt::of(request),
            consent: consent::Given::of(request),
            ..self.clone()
        }
    }

    /// Reads the state with all writes acknowledged so far, or this manager's own state for a stale read.
    async fn read<T>(&self, look: impl FnOnce(&State) -> T) -> Result<T, Status> {
        match self.stale {
            true => Ok(self.read_own(look)),
            false => self.leader.read(look).await,
        }
    }

    /// Makes a change in the name of the request's user.
    async fn change<T: Send>(
        &self,
        mut build: impl FnMut(&State, Timestamp) -> Result<Change<T>, Refusal> + Send,
    ) -> Result<T, Status> {
        let earlier = self.remarks().len();
        let checked = |state: &State, now| {
            self.remarks().truncate(earlier);
            let mut change = build(state, now)?;
            self.admit_change(state, &mut change.ops, now)?;
            Ok(change)
        };
        self.change_by(Some(&self.principal), checked).await
    }

    /// Refuses a call with its `choices`, unless the choice among the copies of a volume is beyond doubt, or the user has agreed.
    fn settle(&self, candidates: &Candidates, choices: Vec<Cure>) -> Result<(), Status> {
        if candidates.doubt.is_empty() || self.in_doubt == InDoubt::Continue {
            return Ok(());
        }
        Err(remarks::question(candidates, choices))
    }

    fn remarks(&self) -> MutexGuard<'_, Vec<Message>> {
        self.remarks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a reply with the remarks of its request.
    fn respond<T>(&self, reply: T) -> Response<T> {
        let mut response = Response::new(reply);
        let lines = Vec::from_iter(self.remarks().iter().map(|it| texts::of_message(self, it)));
        remarks::attach(response.metadata_mut(), &lines);
        response
    }

    /// Like [`Self::change`], but changes of the same stack wait for each other.
    async fn change_stack<T: Send>(
        &self,
        stack: &str,
        build: impl FnMut(&State, Timestamp) -> Result<Change<T>, Refusal> + Send,
    ) -> Result<T, Status> {
        let _turn = self.stacks.take(stack).await;
        self.change(build).await
    }
}
