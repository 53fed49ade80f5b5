//! The companion `clusterd-net`. It always serves the published ports over IPv6, so that their connections outlive the
//! daemon. It serves a container's resolver only while no daemon does, from the names that the daemon has saved last.
//!
//! | module | job |
//! | --- | --- |
//! | `handle` | the daemon's calls |
//! | `service` | the work in the companion |
//! | `saved_names` | the file with the cluster's names |
//! | `settings` | the settings of the entries |

mod handle;
pub(crate) mod saved_names;
mod service;
mod settings;

pub(crate) use handle::NetworkCompanion;
pub use service::NetworkService;
pub(crate) use settings::{Resolver, ResolverOf};
