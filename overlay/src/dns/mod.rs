//! Name resolution for tasks.
//!
//! [`zone`] looks up names and [`message`] encodes the answers, both without I/O. [`server`] serves a task's resolver
//! sockets. [`upstream`] forwards all other names to the node's own name servers, which [`resolv_conf`] lists.
//! [`in_progress`] limits the number of these questions.

pub mod in_progress;
pub mod message;
pub mod resolv_conf;
pub mod server;
pub mod upstream;
pub mod zone;
