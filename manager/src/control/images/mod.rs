//! Images of the cluster. The nodes have them, and the leader asks the nodes: the state lists none.
//!
//! `resolve` pins the tags of a deploy by the rules of `pins`. `locate` directs a node to those that have an image. Both
//! ask the nodes through `survey`, which returns an `inventory`.

mod inventory;
mod locate;
mod pins;
mod resolve;
mod shared_call;
mod survey;

pub(super) use locate::locate;
pub(super) use pins::Pins;
pub(super) use resolve::resolve;

/// Lookups and pulls in progress.
#[derive(Default)]
pub(crate) struct ImageLookups {
    pub(super) surveys: survey::Surveys,
    registries: resolve::RegistryAnswers,
    pulls: locate::Pulls,
}
