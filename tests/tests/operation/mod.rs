//! Monitoring, users, the output of commands, and tight resources.

mod alerts;
pub mod dashboard;
mod disk_usage;
mod doctor;
mod events;
mod findings;
mod full_disk;
mod metrics;
mod refusals;
mod screens;
pub mod small_server;
mod users;
