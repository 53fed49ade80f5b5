//! Routes HTTP and HTTPS requests to back ends.
//!
//! A [`Proxy`] serves the listeners that it is given by a [`Table`], which can be replaced at any time. It has no
//! knowledge of the cluster. `docs/design/proxy.md` gives the reasons for its rules.
//!
//! | module | job |
//! | --- | --- |
//! | `table`, `limits` | the settings |
//! | `rules` | decisions, without I/O or a clock |
//! | `active`, `certificates` | the table in the form that requests use |
//! | `server`, `client`, `peers`, `stall` | connections of clients, their limits and the drain |
//! | `request`, `upload` | one request, from its head to the end of the response |
//! | `backend` | connections to back ends |
//! | `passwords` | basic authentication at a bounded cost |
//! | `records`, `metrics`, `health` | the latest requests, counters, and the routes that keep failing |

mod active;
mod backend;
mod certificates;
mod client;
mod failure;
mod health;
mod limits;
mod metrics;
mod passwords;
mod peers;
mod records;
mod request;
mod rules;
mod server;
mod shared;
mod stall;
mod table;
mod upload;

pub use backend::{Connecting, Connector, Probe, ProbeResponse, Tcp};
pub use failure::Failure;
pub use limits::Limits;
pub use metrics::{
    DURATION_BOUNDS_MS, LATENCY_BUCKETS, LastError, Metrics, RouteMetrics, latency_bucket,
};
pub use records::Record;
pub use rules::redirect_chain::{ProbeStep, RedirectChain, RouteScope};
pub use rules::streak::Symptom;
pub use server::{Listener, Proxy};
pub use table::{
    Backend, Certificate, Challenge, Checker, Problem, Rate, Redirect, Route, Scheme, Secret,
    Table, Timeouts,
};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex even if it is poisoned, so that a panic in one request doesn't fail all later ones.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
