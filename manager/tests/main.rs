//! Tests of the crate's public interface, as one program.

mod address;
mod backups;
mod clocks;
mod cluster;
mod common;
mod deploys;
mod dispatch;
mod doctor;
mod entries;
mod garbage;
mod identity;
mod leases;
mod lost_log;
mod stale;
mod streams;
