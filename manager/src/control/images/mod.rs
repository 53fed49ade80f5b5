//! Requests about images. `resolve` pins the tags of a deploy by the rules of `pins`, and `review` tells its user when a
//! worker's word on a name doesn't count. `locate` directs a node to those that have an image.

mod locate;
mod pins;
mod resolve;
pub(super) mod review;

pub(super) use crate::images::origin;
use crate::images::{inventory, shared_call, survey};
pub(super) use locate::locate;
pub(super) use pins::{Pins, credentials};
pub(super) use resolve::{confirm, resolve};

/// Lookups and pulls in progress.
#[derive(Default)]
pub(crate) struct ImageLookups {
    registries: resolve::RegistryAnswers,
    pulls: locate::Pulls,
}
