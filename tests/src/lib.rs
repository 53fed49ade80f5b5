//! Labs of network namespaces, end-to-end tests and benchmarks.
//!
//! A lab is a small network of hosts on one machine. Each host ("node") has a network, mount, UTS and
//! IPC namespace of its own, so that the default paths, ports and host names of `clusterd` and
//! `clusterctl` work in it exactly as on a real machine. Only the kernel is shared.
//!
//! Tests use [`Lab`]; people use the `lab` binary, which calls the same code.
//!
//! Invariants:
//! - The record of a lab (`lab.json`) is on disk before any other part of the lab exists. After a crash at any point,
//!   [`lab::down`] finds and removes everything.
//! - A process is identified by pid *and* start time, and signalled through a pidfd.

pub mod bench;
pub mod blackbox;
pub mod failovers;
pub mod git;
pub mod lab;
pub mod machines;
pub mod operate;
pub mod paths;
pub mod procfs;
pub mod requests;
pub mod run;
pub mod s3;
pub mod scale;
pub mod server;
pub mod wait;
pub mod web;

pub use lab::{Builder, Lab, Node};
pub use run::Output;
pub use wait::wait_for;
