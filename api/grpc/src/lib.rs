//! The code that all generated gRPC clients and servers share. `api/stubs.rs` generates them.
//!
//! tonic's own stubs instantiate its generic code for each call, and again in each crate that makes the call. Here tonic sees
//! one type of message in each direction, so it is compiled once. The bytes on the wire are the same.

pub mod client;
mod codec;
pub mod server;
mod streaming;

pub use codec::Payload;
pub use streaming::Streaming;
