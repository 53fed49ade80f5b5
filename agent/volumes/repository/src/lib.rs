//! Backups in restic's format, in a folder or on S3.
//!
//! [`run`] performs one [`Request`] in a child process, because rustic_core blocks, can't be
//! cancelled, panics on some failures, and only logs others. The child reads the request from its
//! standard input, writes progress and result as lines of JSON, and ends when its input closes.
//!
//! rustic_core saves files and prunes. This crate adds what it lacks: the storage, restic's locks,
//! the handling of lost data, and a restore that treats the repository as untrusted.

pub mod archive;
mod backend;
mod child;
mod cipher;
mod error;
mod keep;
mod location;
mod lock;
mod nodes;
mod operations;
mod parallel;
mod parent;
pub mod postgres;
pub mod relay;
mod request;
mod store;

pub use child::main as child_main;
pub use error::{Error, ErrorKind, Remedy};
pub use location::{Bucket, Location};
pub use parent::{ARGUMENT, THIS_PROGRAM, run};
pub use request::*;
