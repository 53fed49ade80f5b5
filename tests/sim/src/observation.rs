//! Observations of a world, which the invariants check.

use crate::raft::{Entry, Log};
use agent::decisions::Desired;
use api::model::{NodeId, ServiceId, TaskId, TaskState};
use api::state::{ApplyError, Event, State};
use bytes::Bytes;
use raft_store::WatchEvent;
use scheduler::Decision;
use std::collections::BTreeSet;

/// An observation.
#[derive(Debug)]
pub enum Observation<'a> {
    /// A manager has started.
    Started {
        /// The manager's host.
        host: usize,
        /// Index of the last entry that its state includes.
        applied: u64,
    },
    /// A manager has become the leader, as far as it knows.
    Leads {
        /// The manager's host.
        host: usize,
        /// The term it leads.
        term: u64,
        /// Its log.
        log: &'a Log,
    },
    /// A manager has applied an entry.
    Applied {
        /// The manager's host.
        host: usize,
        /// The entry.
        entry: &'a Entry,
        /// The changes that the entry made, or the reason why the state refused it.
        outcome: &'a Result<Vec<Event>, ApplyError>,
        /// The state after the entry.
        state: &'a State,
    },
    /// A manager has installed a snapshot instead of entries.
    Installed {
        /// The manager's host.
        host: usize,
        /// Index of the snapshot's last entry.
        index: u64,
        /// The state in the snapshot.
        state: &'a State,
    },
    /// A watch of a manager's state has returned something.
    Watched {
        /// The manager's host.
        host: usize,
        /// The changes, or the request to read the state again.
        watched: &'a WatchEvent,
        /// Revision of the state.
        revision: u64,
    },
    /// Length of a manager's log.
    Logged {
        /// The manager's host.
        host: usize,
        /// Number of entries.
        entries: usize,
    },
    /// A user's write was acknowledged.
    Acknowledged {
        /// Index of the entry.
        index: u64,
        /// Id of the entry.
        id: u64,
        /// Term of the leader that acknowledged it. Leaders of later terms have the entry.
        term: u64,
    },
    /// A user has read the state.
    Read {
        /// Index of the last write that was acknowledged before the read began.
        after: u64,
        /// Revision of the state that was read.
        saw: u64,
    },
    /// The scheduler has run a pass.
    Decided {
        /// The state that the pass read.
        state: &'a State,
        /// The pass's decision.
        decision: &'a Decision,
    },
    /// The dispatcher has sent assignments to a node.
    Sent {
        /// The node.
        node: NodeId,
        /// Sum of all assignments sent in the node's session.
        sent: &'a Desired,
        /// Ids of the secrets and configs whose content the node has.
        contents: &'a BTreeSet<Bytes>,
        /// The state that the assignments were made from.
        state: &'a State,
        /// Revision of that state.
        applied: u64,
        /// True once all changes up to that revision have been sent.
        whole: bool,
    },
    /// An agent has applied assignments.
    AssignmentsApplied {
        /// The agent's node.
        node: NodeId,
        /// Sum of all assignments that the agent has.
        desired: &'a Desired,
        /// Term of the manager that sent them.
        term: u64,
        /// True if the message replaced all earlier assignments.
        full: bool,
    },
    /// A container has started.
    ContainerStarted {
        /// The container's node.
        node: NodeId,
        /// The container's task.
        task: TaskId,
        /// The task's service.
        service: ServiceId,
        /// The task's slot.
        slot: u32,
        /// True if the task's version of the service is exclusive: no other task of the slot may run at the same time.
        exclusive: bool,
    },
    /// A container writes to a volume of the database.
    DatabaseWritten {
        /// The container's node.
        node: NodeId,
        /// Name of the volume.
        volume: &'a str,
        /// Number of the last write that the container finds.
        found: u64,
        /// Number of this write.
        number: u64,
    },
    /// The repository has a new snapshot.
    DatabaseSaved {
        /// Its id.
        snapshot: &'a str,
        /// Number of the last write to each volume in it.
        written: &'a std::collections::BTreeMap<String, u64>,
    },
    /// A round replaces the instant of a standby.
    StandbyOverwritten {
        /// Name of the volume.
        volume: &'a str,
        /// Identity of the copy from which the replaced instant has come.
        source: api::model::CopyId,
    },
    /// A container starts with the volumes of the database.
    DatabaseOpened {
        /// The container's node.
        node: NodeId,
        /// The container's task.
        task: TaskId,
        /// Numbers of the instants in the parts that have just come from a standby; 0 for a part that has never arrived.
        parts: &'a [u64],
    },
    /// A node restarts a task by itself, because it reaches no manager.
    Restarted {
        /// The node.
        node: NodeId,
        /// The task.
        task: TaskId,
        /// True if the managers had acknowledged the end of the task.
        acknowledged: bool,
    },
    /// A daemon stops a running container.
    ContainerStopped {
        /// The container's node.
        node: NodeId,
        /// The container's task.
        task: TaskId,
        /// Desired state of the task. The inner option is none if the task is not assigned to the node, the outer one
        /// as long as the daemon has no assignments from a manager.
        desired: Option<Option<TaskState>>,
    },
    /// A container has ended.
    ContainerEnded {
        /// The container's task.
        task: TaskId,
    },
    /// A leader proposes to mark a node as down.
    NodeDownProposed {
        /// The node.
        node: NodeId,
        /// Start and end of the last long period in which the leader reached no majority of the managers. Ends now if
        /// it still lasts.
        lacked_majority: Option<(u64, u64)>,
    },
    /// A node was marked as down.
    NodeDown {
        /// The node.
        node: NodeId,
        /// Time since the last fault of the node, the managers or the network between them, ms.
        healthy_ms: u64,
    },
}
