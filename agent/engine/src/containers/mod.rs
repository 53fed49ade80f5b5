//! Operations on containers.
//!
//! ```text
//!             start            end             remove
//! created ──────────► running ──────► exited ──────────► removed
//!                     ▲ │ ▲ │ ▲          │
//!                     │ ▼ │ ▼ └──────────┘ start
//!                  paused restarting
//! ```
//!
//! Each operation holds the container's lock. Each running container has a monitor, and only the monitor records its end.
//! The agent's supervisor is the monitor of a task.

mod attach;
mod create;
mod exec;
mod health;
mod health_schedule;
mod image_defaults;
mod links;
mod monitor;
mod recover;
mod remove;
mod start;
mod stop;
mod task_names;
mod tasks;
mod update;

pub use attach::Streams;
pub use stop::WaitFor;
