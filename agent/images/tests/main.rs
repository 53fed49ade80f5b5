//! Tests of the crate's public interface, as one program.

mod connections;
mod damaged;
mod export;
mod hostile;
mod lenient;
mod misbehaving_registry;
mod registry;
mod repack;
mod requests;
mod rootfs;
mod store;
mod support;
