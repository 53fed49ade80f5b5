//! Services of a manager: control API, dispatcher, CA, scheduling loop and Raft network.
//!
//! ```text
//! TLS listener ─► auth ─► proxy ─┬─► control, ca ─────────┐
//!                                ├─► dispatch ────────────┼─► raft-store ◄─► other managers (raft_rpc)
//! local socket ───────► proxy ───┘   scheduling, jobs ────┘
//! ```
//!
//! Depends on neither the overlay nor the agent.

mod address_announcer;
mod alerts;
mod autolock;
pub mod backup;
mod bootstrap;
pub mod ca;
mod certificates;
mod control;
mod dispatch;
mod dns;
mod events;
mod fence;
mod http_client;
mod images;
pub mod jobs;
mod leader;
mod leader_tasks;
mod local_node;
mod lost_log;
mod manager;
mod membership_client;
pub mod metrics;
mod node_notifier;
mod pending_member;
mod quorum;
mod raft_client;
mod raft_rpc;
pub mod recovery;
mod role_reconciler;
mod scheduling_loop;
mod sources;
mod statuses;
#[cfg(test)]
#[path = "../planner/src/testing.rs"]
#[expect(dead_code, reason = "the tests of `planner` use the rest")]
mod testing;
mod upstream;

pub use bootstrap::{FoundError, Founding};
pub use dispatch::LEADER_KEY;
pub use manager::{Manager, ManagerConfig, Pace, StartError};
pub use quorum::Quorum;

/// Stream of replies to one call.
pub(crate) type ReplyStream<T> =
    std::pin::Pin<Box<dyn futures_util::Stream<Item = Result<T, tonic::Status>> + Send>>;
