//! Events of the world, timers of daemons, and messages between agents and managers.

use crate::control::Call;
use crate::raft::Message;
use agent::decisions::Exit;
use api::model::{NodeDescription, TaskId, TaskStatus};
use api::proto::Assignments;
use std::cmp::Ordering;

/// An event of the world.
#[derive(Debug)]
pub enum Event {
    /// A manager receives a consensus message.
    Raft {
        to: usize,
        from: usize,
        message: Message,
    },
    /// A host's disk has finished a sync.
    Synced { host: usize, boot: u64 },
    /// A timer of a daemon expires.
    Timer {
        host: usize,
        boot: u64,
        timer: Timer,
    },
    /// A session's next message can be delivered. `up`: to the manager.
    Deliver { session: u64, up: bool },
    /// One end of a session learns that the other has closed the connection. `up`: the manager does.
    ConnectionClosed { session: u64, up: bool },
    /// A manager receives a user's call.
    Call { host: usize, call: Box<Call> },
    /// A container ends.
    Exit {
        host: usize,
        power: u64,
        task: TaskId,
        pid: u32,
        exit: Exit,
    },
    /// A container's shim checks the lease.
    CheckLease {
        host: usize,
        power: u64,
        task: TaskId,
        pid: u32,
    },
    /// A fault of the script begins or ends.
    Fault { place: usize, begins: bool },
    /// A user performs an action of the script.
    UserAction(usize),
    /// A daemon starts.
    Start { host: usize, boot: u64 },
    /// All faults are repaired.
    Repaired,
    /// Checks whether the cluster has converged.
    CheckConverged,
}

/// A timer of a daemon.
#[derive(Debug)]
pub enum Timer {
    /// The consensus checks its election and heartbeat timeouts.
    Raft,
    /// The dispatcher checks which nodes are connected.
    CheckNodes { term: u64 },
    /// The dispatcher sends changed assignments.
    SendAssignments { term: u64 },
    /// The scheduler runs a pass.
    Schedule { term: u64 },
    /// The dispatcher writes the task statuses it has received.
    WriteStatuses { term: u64 },
    /// The leader takes the next step of its work for standbys.
    Standbys {
        term: u64,
        work: Box<crate::standby::Work>,
    },
    /// The proposer of an entry stops waiting.
    ProposalTimeout { index: u64, id: u64 },
    /// The agent connects to the next manager.
    Connect,
    /// The agent's connection attempt has failed.
    ConnectFailed { attempt: u64 },
    /// The agent applies the next assignments it has received.
    ApplyAssignments,
    /// The agent sends a heartbeat.
    Heartbeat { session: u64 },
    /// The agent sends task statuses.
    SendStatuses,
    /// The agent's periodic work.
    Housekeeping,
    /// A step of a task is complete.
    Step { task: TaskId, run: u64, step: Step },
}

/// Result of a step of a task.
#[derive(Debug)]
pub enum Step {
    Prepared,
    Refused,
    DelayOver,
    /// The container can be started once the node has a lease for it, if it needs one. Fails after `until`.
    AwaitLease {
        until: u64,
    },
    /// The container starts now, unless its lease requires that this happens earlier than `before`.
    Start {
        before: Option<u64>,
        until: u64,
    },
    Exited(Exit),
    /// The container's health is checked.
    Probe,
    Clean,
}

/// A message from an agent to a manager.
#[derive(Debug)]
pub enum ToManager {
    Hello(Box<NodeDescription>),
    /// The node's current description, with its volumes.
    Description(Box<NodeDescription>),
    /// A heartbeat with its number.
    Heartbeat(u64),
    /// Task statuses with the number of the batch.
    Statuses(u64, Vec<(TaskId, TaskStatus)>),
}

/// A message from a manager to an agent.
#[derive(Debug)]
pub enum ToAgent {
    Welcome,
    /// The manager received this heartbeat while it was the leader.
    HeartbeatAcknowledged(u64),
    /// The statuses of all batches up to this one are committed.
    StatusesCommitted(u64),
    Assignments(Box<Assignments>),
    /// The manager closes the session. Names the leader if it is known.
    End(Option<usize>),
}

/// An event in the queue.
#[derive(Debug)]
pub struct Scheduled {
    /// Time of the event, ms.
    pub at: u64,
    /// Order of creation, for events at the same time.
    pub order: u64,
    /// The event.
    pub event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    // Reversed, since a heap returns the greatest first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}
