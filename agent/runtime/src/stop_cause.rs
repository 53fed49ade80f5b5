//! The reasons for which the runtime ends a container.

use serde::{Deserialize, Serialize};

/// Reason for a container's end. The names of the variants are a stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopCause {
    /// The shim has stopped the container at the end of its lease.
    LeaseExpired,
    /// The daemon has stopped the container for a consistent snapshot of its volumes.
    VolumeSnapshot,
    /// The daemon has killed the container because its shim was killed.
    ShimKilled,
    /// A later version has recorded a cause that this version doesn't have.
    #[serde(other)]
    Unknown,
}
