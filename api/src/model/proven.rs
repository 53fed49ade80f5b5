//! The last revision of a service that worked, and the facts that decide whether a slot may return to it.

use super::{Mount, TaskId};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The last revision of a service that worked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct Proven {
    /// Revision of its template.
    pub revision: u64,
    /// Slots in which a later revision has started with write access to their data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub written: BTreeSet<u32>,
    /// Slots of `written` in which only one task of a later revision has started, each with that task. If the task changes no
    /// file, its slot is removed from `written`.
    #[serde(skip)]
    pub only_writers: Vec<SlotWriter>,
    /// The services that have mounted a volume or path at the same time as this one. They don't take it over if a later
    /// revision drops it.
    #[serde(skip)]
    pub sharers: Vec<DataSharer>,
}

impl Proven {
    /// Returns true if the service of this name is among the [`Self::sharers`] of a mount's source, with at least that access.
    ///
    /// A reader that becomes a writer may be a successor, such as a promoted replica of a database. It takes the data over.
    #[must_use]
    pub fn is_shared_with(&self, service: &str, mount: &Mount) -> bool {
        self.sharers.iter().any(|sharer| {
            sharer.service_name == service
                && mount.source.name() == Some(sharer.source.as_str())
                && (mount.read_only || !sharer.read_only)
        })
    }
}

/// A service that shares a volume or path with another one.
#[derive(Debug, Clone, PartialEq, Eq, Proto)]
pub struct DataSharer {
    /// Name of the service. An id would not do, because a rollback creates a removed service again with a new one.
    pub service_name: String,
    /// Name of the volume, or the path.
    pub source: String,
    /// True if the service has mounted the volume or path without write access.
    pub read_only: bool,
}

/// A task that may have changed the data of its slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Proto)]
pub struct SlotWriter {
    pub slot: u32,
    pub task: TaskId,
}
