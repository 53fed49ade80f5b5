//! Volumes: the data of services, and the nodes that hold it.
//!
//! ```text
//! a task starts ─► expected ─► present ◄─► missing       (the node lacks the copy, or was removed)
//!                               ▲ │ └────► forgotten     (`volume forget`)
//! a move starts ─► incoming ────┘ └──────► obsolete      (moved away; also an incoming copy whose move is undone)
//! a standby is promoted ─────────────────► superseded    (the former copy, until it is set aside)
//! ```

use super::{CopyId, Message, Meta, NodeId, Promotion, ServiceId, Standby, TaskId, Timestamp};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A named volume, or a folder that services write through a bind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Proto)]
pub struct ClusterVolume {
    /// Name of the volume, or absolute path of the folder.
    pub name: String,
    /// Revision and times of the last changes.
    pub meta: Meta,
    /// Backups of the copies that are in use.
    pub backups: Vec<super::BackupRecord>,
    /// The restore in progress, or for a short time the result of the last one.
    pub last_restore: Option<super::VolumeRestore>,
    /// Copies that were lost with the whole cluster. Read them through [`Self::awaited_copies`].
    pub awaited: Vec<super::AwaitedCopy>,
    /// Lines of descent of the copies that didn't begin empty on their node. Read them through [`Self::line`].
    #[serde(skip)]
    pub lines: Vec<super::Line>,
    /// At most one copy for each node. Each has its own files.
    pub copies: Vec<VolumeCopy>,
    /// At most one standby copy for each node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<Standby>,
    /// Identities of the last copies that were superseded, the latest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub superseded: Vec<CopyId>,
    /// Slots of replicated services that have used the volume, by names such as `shop_db.1`. They outlive their services.
    pub users: BTreeMap<String, VolumeUser>,
    /// The move in progress, or the result of the last one.
    pub last_move: Option<VolumeMove>,
}

/// Returns true if the name of a [`ClusterVolume`] is the path of a folder.
#[must_use]
pub fn is_folder(name: &str) -> bool {
    name.starts_with('/')
}

/// Returns `volume NAME` or `folder PATH`, for messages.
#[must_use]
pub fn data_title(name: &str) -> String {
    let kind = if is_folder(name) { "folder" } else { "volume" };
    format!("{kind} {name}")
}

/// Splits the name of a slot, such as `shop_db.1`, into service and number.
#[must_use]
pub fn split_slot(slot: &str) -> (&str, u32) {
    let (service, number) = slot.rsplit_once('.').unwrap_or((slot, ""));
    (service, number.parse().unwrap_or(0))
}

impl ClusterVolume {
    /// Returns true if there is nothing to store.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.copies.is_empty()
            && self.standbys.is_empty()
            && self.users.is_empty()
            && self.last_restore.is_none()
            && self.awaited_copies().next().is_none()
    }

    /// Returns the copy on a node.
    #[must_use]
    pub fn copy_on(&self, node: NodeId) -> Option<&VolumeCopy> {
        self.copies.iter().find(|copy| copy.node == node)
    }

    /// Changes the state of the copy on a node, if there is one.
    pub fn set_state(&mut self, node: NodeId, state: CopyState) {
        if let Some(copy) = self.copies.iter_mut().find(|copy| copy.node == node) {
            copy.state = state;
        }
    }

    /// Returns each slot that is not retired, with the node of its data.
    pub fn homes(&self) -> impl Iterator<Item = (&str, NodeId)> {
        self.users
            .iter()
            .filter_map(|(slot, user)| Some((slot.as_str(), user.home()?)))
    }

    /// Returns the slots whose data is on a node.
    pub fn slots_on(&self, node: NodeId) -> impl Iterator<Item = &str> {
        self.homes()
            .filter(move |(_, home)| *home == node)
            .map(|(slot, _)| slot)
    }

    /// Returns true if slots have their data in other copies, and none in the copy on this node.
    #[must_use]
    pub fn is_stale(&self, node: NodeId) -> bool {
        self.homes().next().is_some() && self.slots_on(node).next().is_none()
    }

    /// Gives the users of one copy another copy, or none.
    pub fn reassign(&mut self, from: NodeId, to: Option<NodeId>) {
        for user in self
            .users
            .values_mut()
            .filter(|user| user.node == Some(from))
        {
            user.node = to;
        }
    }

    /// Returns the move in progress.
    #[must_use]
    pub fn moving(&self) -> Option<&VolumeMove> {
        self.last_move
            .as_ref()
            .filter(|last| last.step < MoveStep::Done)
    }

    /// Returns true if a move or a restore keeps all containers away from the copy on this node.
    #[must_use]
    pub fn is_closed_on(&self, node: NodeId) -> bool {
        let restore = self.restoring();
        if restore.is_some_and(|restore| restore.closed_nodes().any(|closed| closed == node)) {
            return true;
        }
        self.copy_on(node)
            .is_some_and(|copy| copy.state.is_transient())
            || self
                .moving()
                .is_some_and(|moving| moving.from == node && moving.step > MoveStep::Copying)
    }
}

/// Files of a volume on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct VolumeCopy {
    /// Identity, which is also on the node's disk. Absent for folders, and until the node reports it.
    pub id: Option<CopyId>,
    /// The node, which may have been removed.
    pub node: NodeId,
    /// Host name of the node.
    pub hostname: String,
    /// State of the copy.
    pub state: CopyState,
    /// Time of the last known use.
    pub used_at: Timestamp,
}

/// State of a [`VolumeCopy`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum CopyState {
    /// A task has used the copy, and the node doesn't report it yet.
    Expected,
    /// The node reports the copy.
    Present,
    /// The node was removed or has lost the copy. Its tasks wait.
    Missing,
    /// The user has given the copy up, or it is a folder that its tasks have left. It attracts no task, and its files stay.
    Forgotten,
    /// A move fills the copy.
    Incoming,
    /// A move has left the copy behind. The leader deletes it.
    Obsolete,
    /// A promotion or a restore has replaced the copy. The leader sets it aside.
    Superseded,
}

impl CopyState {
    /// Returns true if tasks go to such a copy, or wait for it.
    #[must_use]
    pub fn holds_data(self) -> bool {
        matches!(self, Self::Expected | Self::Present | Self::Missing)
    }

    /// Returns true if the copy is arriving or leaving. No container may use it.
    #[must_use]
    pub fn is_transient(self) -> bool {
        matches!(self, Self::Incoming | Self::Obsolete | Self::Superseded)
    }
}

/// Last use of a volume by a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Proto)]
pub struct VolumeUser {
    /// Node with the slot's copy; absent after that was removed or forgotten.
    pub node: Option<NodeId>,
    /// Last task that was recorded. After a move, that task's node is no longer the node of the data.
    pub task: TaskId,
    /// Creation time of that task.
    pub task_created_at: Timestamp,
    /// The service was scaled down and continues without this slot.
    pub is_retired: bool,
}

impl VolumeUser {
    /// Returns the node on which the slot's next task has to run.
    #[must_use]
    pub fn home(&self) -> Option<NodeId> {
        self.node.filter(|_| !self.is_retired)
    }
}

/// Move of a copy to another node. Volumes that move together have equal values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Proto)]
pub struct VolumeMove {
    /// Identity of the first volume's new copy.
    pub id: CopyId,
    /// Source.
    pub from: NodeId,
    /// Target.
    pub to: NodeId,
    /// Current step.
    pub step: MoveStep,
    /// The target's standby copy becomes the volume.
    pub uses_standby: bool,
    /// Present if the target continues without the source's last changes.
    pub promotion: Option<Promotion>,
    /// Reason why the move was undone.
    #[proto(marked)]
    pub message: Message,
}

/// Step of a [`VolumeMove`]. It only moves forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum MoveStep {
    /// The target copies the files while the tasks run.
    Copying,
    /// The tasks end.
    Stopping,
    /// The target copies the last changes.
    Finishing,
    /// The target has the data.
    Done,
    /// The source keeps the data.
    Undone,
}

/// Identity of a volume, as its node stores and reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct VolumeReport {
    /// Identity of the copy.
    pub id: CopyId,
    /// Time of the last write before the copy got its identity; 0 if it was empty.
    pub written_at: Timestamp,
}

/// The volumes without a name that a node keeps for a slot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct SlotFiles {
    /// Their paths in the container.
    pub paths: Vec<String>,
    /// Creation time of the last task that has started with them.
    pub used_at: Timestamp,
}

/// Maximum number of paths that a node reports.
pub const REPORTED_PATHS_MAX: usize = 1_024;

/// Source of a bind on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "lowercase")]
pub enum PathKind {
    /// The path doesn't exist.
    Missing,
    /// An empty folder.
    Empty,
    /// A folder with content.
    Folder,
    /// A path on a network file system.
    Shared,
    /// A file, socket or device.
    File,
}

impl PathKind {
    /// Returns false if a container would find nothing there.
    #[must_use]
    pub fn has_content(self) -> bool {
        !matches!(self, Self::Missing | Self::Empty)
    }
}

/// Data that a node must keep. The node stores this list, so that it also holds without a manager.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct Retained {
    /// Volumes by name, and folders by path.
    pub volumes: BTreeMap<String, RetainedVolume>,
    /// Ids or names of the images of all services and of their previous configurations.
    pub images: BTreeSet<String>,
    /// Images of removed stacks that can still return, unless a registry has them. No prune removes them, but a user who names
    /// one may.
    pub removed_images: BTreeSet<String>,
    /// Sources of binds that the node has to report.
    pub paths: BTreeSet<String>,
    /// Volumes of the services' previous configurations. No prune removes them, but a user who names one may.
    pub for_rollback: BTreeSet<String>,
    /// Identities of the copies that restores fill on the node.
    pub restores: BTreeSet<CopyId>,
    /// A service names a volume plugin, so a task may wait for the node's next report.
    pub needs_plugins: bool,
    /// Scheduled jobs and stopped services. The logs of their last tasks don't expire.
    pub scheduled_jobs: BTreeSet<ServiceId>,
    /// Host name of a node with the data, by the name of each volume that this node lacks. Only the first
    /// [`REPORTED_VOLUMES_MAX`](super::REPORTED_VOLUMES_MAX).
    pub elsewhere: BTreeMap<String, String>,
    /// Folders of the repositories on this node, by their names.
    pub repositories: BTreeMap<String, String>,
}

/// Rules for a node's copy of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct RetainedVolume {
    /// Services that need the copy.
    pub users: Vec<String>,
    /// Identity of the copy.
    pub id: Option<CopyId>,
    /// The copy has existed, so the node must not create an empty one.
    pub must_exist: bool,
    /// Target of the copy's move, which may read it.
    pub moves_to: Option<NodeId>,
    /// Nodes that may read instants of the copy.
    pub standby_nodes: Vec<NodeId>,
    /// Limits of the rounds that these nodes request. Without it, the node refuses them.
    pub standby_policy: Option<super::StandbyPolicy>,
    /// The copy counts as lost if all its files disappear.
    pub is_guarded: bool,
    /// A move keeps all containers away from the copy.
    pub is_closed: bool,
    /// Plugin that has the volume on some node, so the node must not create a plain one. Empty for a plain volume.
    pub plugin: String,
    /// Line of the copy, if the node archives its database's log.
    pub archived_line: Option<CopyId>,
}
