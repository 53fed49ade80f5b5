//! Long tests, and the helpers, servers and clients that lab tests and benchmarks share. All of them run in a [`Lab`].

pub mod agents;
pub mod blackbox;
pub mod capture;
pub mod ci_guide;
pub mod failovers;
pub mod git;
pub mod machines;
pub mod manual;
pub mod mistakes;
pub mod notes;
pub mod operate;
pub mod pebble;
pub mod pipeline;
pub mod requests;
pub mod s3;
pub mod server;
pub mod shell;
pub mod sockets;
pub mod web;
pub mod webhook;

pub use cluster_lab::{Builder, Lab, Node, Output, lab, paths, procfs, run, wait, wait_for};
