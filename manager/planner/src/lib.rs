//! The decisions of a manager, as functions of the state and the time. No async code, I/O, clock or randomness.
//!
//! A change takes one way: a module such as [`deploy`] or [`restore`] plans a transaction, [`admit`] checks it, and the crate
//! `manager` proposes it. The simulator calls the same functions.

pub mod admission;
pub mod admit;
pub mod backup;
pub mod certificates;
pub mod clone;
pub mod consent;
pub mod data_path;
pub mod deploy;
pub mod dispatch;
pub mod dns;
pub mod drain;
pub mod encryption;
pub mod export;
pub mod findings;
pub mod garbage_collection;
pub mod guard;
pub mod images;
mod isolate;
pub mod jobs;
pub mod leadership;
pub mod lookup;
pub mod networks;
pub mod old_side;
pub mod one_off;
pub mod open_ports;
pub mod powers;
pub mod proxies;
pub mod refusal;
pub mod release;
pub mod repositories;
pub mod restore;
pub mod scheduling;
pub mod services;
pub mod shared_names;
pub mod shortage;
pub mod site;
mod size_limit;
pub mod sources;
pub mod stacks;
pub mod standbys;
mod staying;
pub mod stops;
#[cfg(test)]
mod testing;
pub mod timeline;
pub mod updates;
pub mod validate;
pub mod volumes;
pub mod watch;
pub mod witness;

// `manager` includes `testing` too, so that file calls this crate by its name.
#[cfg(test)]
extern crate self as planner;
