//! Networking of a node's own containers. It lives as long as the daemon, in a cluster or not.
//!
//! A local network is a bridge in the host's namespace. A container that also joins overlay networks is a *guest* of the
//! [`Overlay`](crate::Overlay), which adds those links to the container's namespace while the node is in a cluster.
//!
//! | module | job |
//! | --- | --- |
//! | `handle` | [`LocalNetworks`], the public calls |
//! | `host` | bridges and rules in the host's namespace |
//! | `sandbox` | a container's namespace, links and resolver |
//! | `keys` | keys of a container's entries in the companion |
//! | `ports` | reservations of published ports |
//! | `registry` | the attached containers and their names, shared with the overlay |

mod handle;
mod host;
mod keys;
mod ports;
mod registry;
mod sandbox;

pub use handle::LocalNetworks;
pub(crate) use registry::{Guest, GuestResults};
