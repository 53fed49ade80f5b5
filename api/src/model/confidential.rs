//! Text that appears in no log.

use crate::proto;
use crate::wire::Proto;
use std::fmt;

/// A key, a password or the like. `Debug` doesn't show it, and it has no JSON form.
#[derive(Clone, Default, PartialEq, Eq, Proto)]
pub struct Confidential {
    /// The text.
    pub text: String,
}

impl From<String> for Confidential {
    fn from(text: String) -> Self {
        Self { text }
    }
}

impl fmt::Debug for Confidential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Confidential(..)")
    }
}

impl fmt::Debug for proto::Confidential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Confidential(..)")
    }
}
