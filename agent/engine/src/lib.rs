//! A node's own containers, networks and volumes: what `docker run` makes.
//!
//! They are stored on the node, so they work without a cluster and without a quorum. Single containers use the same settings,
//! runtime and volumes as tasks. Running tasks are listed beside them, but only the cluster changes those.
//!
//! Modules import downwards in this order: `containers`; `files`, `build_step`, `volumes`; `handle`; `container`; `record`;
//! `networks`, `restart`, `chroot`, `names`; `events`, `error`.

mod build_step;
mod chroot;
mod container;
mod containers;
mod error;
pub mod events;
mod files;
mod handle;
mod names;
pub mod networks;
mod record;
mod restart;
mod volumes;

pub use build_step::Step;
pub use container::{Container, Exec, ExecRequest, ExecState};
pub use containers::{Streams, WaitFor};
pub use error::{Error, Result};
pub use files::{Change, FileStat, FileView};
pub use handle::{Engine, Parts};
pub use record::{
    Config, HealthResult, HealthState, HealthStatus, Link, NetworkMode, Record, State, Status,
};
pub use restart::RestartPolicy;
