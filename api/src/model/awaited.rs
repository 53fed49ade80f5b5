//! Data that a cluster still lacks after its restore from a repository.

use super::{ClusterVolume, NodeId, Timestamp, VolumeRestore};
use crate::wire::Proto;
use serde::Serialize;

/// A lost copy of a volume that has a backup, or of a global service. Until it is restored, no task starts on a node without a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct AwaitedCopy {
    /// Name of the copy, as in a [`super::BackupRecord`].
    pub copy: String,
    /// Host name of the lost node.
    pub hostname: String,
    /// The lost node, if the state has the copy.
    pub from: Option<NodeId>,
    /// Name of the repository; empty if the copy has no backup.
    pub repository: String,
    /// Id of the snapshot; empty until its repository has been read.
    pub snapshot: String,
    /// Node to which this copy, or other data of its services, is restored.
    pub to: Option<NodeId>,
    /// Time whose data is wanted; absent for the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<Timestamp>,
}

impl ClusterVolume {
    /// Returns the awaited copies that have been neither replaced, nor found again, nor given up.
    pub fn awaited_copies(&self) -> impl Iterator<Item = &AwaitedCopy> {
        let is_lost = |node| self.copy_on(node).is_some_and(|it| it.state.holds_data());
        (self.awaited.iter()).filter(move |awaited| awaited.from.is_none_or(is_lost))
    }

    /// Ends the wait for the copy that a restore brings back.
    pub fn note_restored(&mut self, restore: &VolumeRestore) {
        let is_only = self.awaited.len() == 1;
        self.awaited.retain(|awaited| match awaited.from {
            Some(_) => awaited.from != restore.from,
            None => !is_only && awaited.snapshot != restore.snapshot,
        });
    }
}
