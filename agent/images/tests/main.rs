//! Tests of the crate's public interface, as one program.

mod damaged;
mod export;
mod hostile;
mod misbehaving_registry;
mod registry;
mod rootfs;
mod store;
mod support;
