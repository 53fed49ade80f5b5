//! Images of the cluster. The nodes have them, and the leader asks the nodes: the state lists none.
//!
//! `resolve` pins the tags of a deploy by the rules of `pins`. `locate` directs a node to those that have an image. Both
//! ask the nodes through `survey`, which returns an `inventory`.
//!
//! `origin` decides whose word on a name counts, and `review` tells the user of a deploy when a worker's doesn't. `grants`
//! has the images that a strict worker may locate.

mod grants;
mod inventory;
mod locate;
pub(super) mod origin;
mod pins;
mod resolve;
pub(super) mod review;
mod shared_call;
mod survey;

pub(super) use locate::locate;
pub(super) use pins::{Pins, credentials};
pub(super) use resolve::resolve;

/// Lookups and pulls in progress.
#[derive(Default)]
pub(crate) struct ImageLookups {
    pub(super) surveys: survey::Surveys,
    pub(super) grants: grants::Grants,
    registries: resolve::RegistryAnswers,
    pulls: locate::Pulls,
}
