//! Volumes of plugins that speak Docker's protocol on a Unix socket. All functions block.
//!
//! - `discovery` finds the plugins of this node, and `client` calls one.
//! - `volumes` creates, mounts and removes their volumes.

mod client;
mod discovery;
mod volumes;

pub use client::PluginError;
pub(super) use discovery::Plugins;

#[cfg(test)]
mod tests;
