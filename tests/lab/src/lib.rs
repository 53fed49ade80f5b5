//! Labs of network namespaces, for the demo, the tests and the benchmarks.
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

pub mod lab;
pub mod paths;
pub mod procfs;
pub mod run;
pub mod wait;

pub use lab::{Builder, Lab, Node};
pub use run::Output;
pub use wait::wait_for;
