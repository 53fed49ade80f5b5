//! A node's own containers, networks and volumes: what `docker run` makes.
//!
//! They are stored on the node, so they work without a cluster and without a quorum. Single containers use the same settings,
//! runtime and volumes as tasks. Tasks are listed beside them. Users may signal and stop those, but only the
//! cluster creates and changes them.
//!
//! Modules import downwards in this order: `containers`; `files`, `build_step`, `volumes`, `docker_folders`; `handle`; `container`; `record`;
//! `networks`, `restart`, `chroot`, `names`; `events`, `error`.

mod build_step;
mod chroot;
mod container;
mod containers;
mod docker_folders;
mod error;
pub mod events;
mod files;
mod handle;
mod names;
pub mod networks;
mod record;
mod restart;
mod volumes;

pub use agent::shared::{CheckResult as HealthResult, Owner};
pub use build_step::{Step, StepEnd};
pub use container::{Container, Exec, ExecRequest, ExecState};
pub use containers::{Streams, WaitFor};
pub use error::{Error, Result};
pub use files::{Change, FileStat, FileView};
pub use handle::{Engine, Parts};
pub use record::{Config, HealthState, HealthStatus, Link, NetworkMode, Record, State, Status};
pub use restart::RestartPolicy;
