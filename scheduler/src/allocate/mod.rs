//! Allocates what has one holder at a time: subnets and VNIs of networks, addresses on networks, published ports of
//! nodes.
//!
//! Each choice depends on the state alone, and `State::apply` checks it again: of two managers that choose the same at
//! the same time, one is refused.

mod addresses;
mod containers;
mod ports;
mod subnets;
mod vips;
mod vnis;

pub use containers::{Claim, containers};
pub use subnets::network;
pub use vips::vips;

pub(crate) use addresses::{Addresses, bounds};
pub(crate) use ports::Ports;

/// Error when nothing suitable is free. Names the object, the reason and, where there is one, the cure.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Refusal(pub(crate) String);
