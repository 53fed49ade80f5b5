//! Deterministic simulator of the cluster: runs the product's decision code in a seeded world, without sockets or
//! clocks.
//!
//! ```text
//! seed ─► script (machines, faults, user actions) ─► world: one event at a time ─► observations ─► invariants
//!              ▲                                                                                      │
//!              └────────────── shrink: the same seed without some faults and actions ◄── violation ◄──┘
//! ```
//!
//! Product code: `api::state`, `scheduler`, the planning of deploys, the dispatcher's assignments, node states and task
//! statuses, watches of the state, and the agents' assignments and task states. Models: the consensus (`raft`), the
//! network, disks, containers, and the code that moves data between them. The set of managers of a world never changes;
//! the black-box test covers that with the real consensus.
//!
//! The same seed gives the same run: time jumps from event to event, all randomness comes from `random`, and no
//! decision depends on the order of an unordered map.

mod agent;
pub mod bug;
mod checker;
mod control;
mod convergence;
mod delivery;
mod dispatcher;
pub mod edits;
mod event;
mod faults;
mod invariants;
mod lease_enforcer;
mod machine;
mod manager;
mod network;
mod observation;
mod raft;
mod random;
pub mod releases;
pub mod run;
mod scheduling_loop;
pub mod script;
mod session;
mod stacks;
mod standby;
mod tasks;
mod world;

pub use checker::Violation;
