//! Networks of a node's own containers: local ones, stored on the node, and the cluster's attachable ones.
//!
//! This module decides about names and addresses. [`overlay::LocalNetworks`] changes the kernel.
//!
//! Modules import downwards in this order: `attach`; `handle`; `cluster`, `table`, `store`; `link_options`, `subnets`; `types`.

mod attach;
mod cluster;
mod handle;
mod link_options;
mod store;
mod subnets;
mod table;
mod types;

pub use handle::Networks;
pub use overlay::{MacAddr, PortBinding};
pub use types::{
    AttachRequest, Driver, Endpoint, EndpointOptions, EndpointRequest, NetworkInfo,
    NetworkSettings, Sandbox,
};
