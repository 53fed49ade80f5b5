//! Asks the nodes for their images. The state lists none.

pub(crate) mod shared_call;
pub(crate) mod survey;
