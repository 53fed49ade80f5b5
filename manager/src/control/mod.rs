//! API of clusterctl. The leader serves it; the proxy in front forwards all calls to the leader.
//!
//! Invariants: a read sees each write that was acknowledged before it, unless the caller accepts a stale state. A
//! change is one transaction, computed from a state that was read after the call arrived, and computed again when that
//! state has changed. A refused call has changed nothing.

mod actor;
mod address;
mod alerts;
mod backup_stream;
mod backups;
mod ca;
mod caller;
mod certificates;
mod change;
mod claims;
mod cluster;
mod deploy;
mod deploy_images;
mod doctor;
mod events;
mod exec;
pub(crate) mod findings;
mod history;
mod images;
mod jobs;
mod log_source;
mod logins;
mod logs;
mod lookup;
mod managers;
mod merge;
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
pub(crate) mod repositories;
mod restart;
mod roles;
mod room;
pub(crate) mod routes;
mod service;
mod services;
mod shortage;
mod stack_view;
mod stacks;
mod status;
mod tasks;
mod tunnel;
mod turns;
mod users;
mod validate;
mod volumes;
mod worker_view;

pub(crate) use change::Change;
pub use deploy::{Author, Rollback, plan, rollback};
pub use services::scaling;
pub use stacks::removal;
pub(crate) use turns::Turns;
pub use volumes::moves::begin as begin_move;
pub(crate) use volumes::{mover, spares, standby};
pub(crate) use worker_view::are_workers_strict;

use crate::dispatch::Overview;
use crate::events::EventHistory;
use crate::local_node::LocalNode;
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Implementation of the service.
#[derive(Clone)]
pub(crate) struct Control {
    pub local: LocalNode,
    /// The call is answered from this manager's own state, which may be stale.
    pub stale: bool,
    /// Worker at which the call has entered the cluster. `None` for a manager.
    pub worker: Option<api::model::NodeId>,
    /// User behind the call, or this node for the leader's own work.
    pub principal: rpc::auth::Principal,
    /// Information about nodes that only the leader has.
    pub overview: Arc<Overview>,
    /// Serialises changes that allocate addresses, and changes that were refused once: computed from the same state,
    /// they would conflict again and again.
    pub turn: Arc<Mutex<()>>,
    /// Serialises changes of each stack: a removal depends on what another change creates.
    pub stacks: Turns,
    pub images: Arc<images::ImageLookups>,
    pub logins: Arc<logins::Throttle>,
    pub moves: Arc<mover::MoveProgress>,
    pub restores: Arc<repositories::restorer::RestoreProgress>,
    pub one_offs: Arc<one_off::Calls>,
    pub standbys: Arc<standby::StandbyProgress>,
    pub passes: Arc<crate::metrics::PassCounters>,
    /// Serialises backups: each needs memory for its key derivation, and the scratch store.
    pub backups: Arc<Mutex<()>>,
    /// Folder of the scratch store.
    pub scratch: std::path::PathBuf,
    /// Tasks that continue after a call has returned, such as log streams.
    pub tasks: TaskTracker,
    pub events: Arc<EventHistory>,
    pub stop: CancellationToken,
}
