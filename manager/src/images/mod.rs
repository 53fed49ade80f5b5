//! The leader's knowledge of the nodes' images. The state lists none.
//!
//! `survey` asks the nodes, and returns an `inventory`. `origin` decides whose word on a name counts. `grants` has the images
//! that a strict worker may locate.

pub(crate) mod grants;
pub(crate) mod inventory;
pub(crate) mod origin;
pub(crate) mod shared_call;
pub(crate) mod survey;
