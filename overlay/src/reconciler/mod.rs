//! Keeps the kernel's network state as desired. One actor owns all state; calls are messages to it.
//!
//! ```text
//!  Overlay ──commands──▶ Actor ──spawns──▶ jobs: one per task's namespace, in parallel
//!     └────view (latest)──▶ │ ◀──results────────┘
//!                           └─ reconcile: diff(desired, actual) → change the kernel → actual, DNS zones
//! ```
//! The actor remembers the actual state as it last read or changed it; a resync reads it again.
//! Changes that concern more than one task's namespace are made by the actor itself, in order.
//!
//! Modules, each importing only from those below it:
//!
//! | module | job |
//! | --- | --- |
//! | `handle` | [`Overlay`], the public calls |
//! | `actor` | the event loop |
//! | `start` | checks the machine and takes over what an earlier daemon left |
//! | `reconcile` | one reconciliation, and the replies that wait for it |
//! | `attach`, `detach` | a task's way in and out |
//! | `guests` | links of the node's own containers to overlay networks |
//! | `companion` | resolvers, names and IPv6 ports in the process that outlives the daemon |
//! | `routes`, `route_ports` | the proxy, and the host's ports that it serves |
//! | `ingress` | published ports that every node accepts |
//! | `mtu` | the MTUs of this node and of the cluster |
//! | `encryption` | the encrypted link to the other nodes |
//! | `resync` | reads the actual state from the kernel |
//! | `changes` | makes the changes that a diff lists |
//! | `state`, `command`, `problems` | the data they share |
//! | `task_netns`, `shared_link`, `network_netns`, `context` | namespaces, and the node's settings |

mod actor;
mod attach;
mod changes;
mod command;
mod companion;
mod context;
mod detach;
mod encryption;
mod guards;
mod guests;
mod handle;
mod ingress;
mod mtu;
mod network_netns;
mod problems;
mod reconcile;
mod resync;
mod route_ports;
mod routes;
mod shared_link;
mod start;
mod state;
mod task_netns;

pub use handle::Overlay;
