//! A small process beside the daemon that serves sockets, also while the daemon is down.
//!
//! The daemon keeps a table of *entries* in the companion: each has a key, settings and open sockets. A [`Service`] in
//! the companion decides what to do with them. Both processes hold the sockets, so clients wait in their queues while one
//! of the two is replaced.
//!
//! | event | effect |
//! | --- | --- |
//! | first entry | the daemon starts the companion |
//! | last entry removed | the companion ends at the next heartbeat |
//! | the daemon ends or hangs | the service takes over the entries that the daemon has served itself |
//! | a daemon starts | it gets all entries back; if it is another build, it starts its own companion and retires the old one |
//! | the companion ends or hangs | the daemon starts another |
//! | its socket file is removed or replaced | the companion retires |
//!
//! A companion that retires accepts nothing new, and ends once its work in progress is done.

mod channel;
mod confine;
mod handle;
mod launch;
mod process;

pub use channel::Entry;
pub use handle::Companion;
pub use launch::{ARGUMENT, dismiss, main, use_processes};
pub use process::{Service, Table};
