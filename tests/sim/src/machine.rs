//! State of a machine that outlives its daemon: containers, and the agent's files.

use agent::decisions::{BootMs, End, Exit, LeaseTerms};
use api::convert;
use api::model::{TaskId, Timestamp};
use api::proto::Assignments;
use std::collections::{BTreeMap, BTreeSet};

/// A container and its shim.
#[derive(Debug, Clone)]
pub struct Container {
    /// Process id.
    pub pid: u32,
    /// Start time by the machine's clock.
    pub since: Timestamp,
    /// Lease terms, if the container has to stop when the node's lease expires.
    pub terms: Option<LeaseTerms>,
    /// Time at which the shim asked the container to stop because the lease had expired.
    pub stop_requested: Option<BootMs>,
    /// Exit status, once the container has ended.
    pub exit: Option<Exit>,
}

/// Containers and files of a machine.
#[derive(Debug, Default)]
pub struct Machine {
    /// Containers by task.
    pub containers: BTreeMap<TaskId, Container>,
    /// Tasks that were started, with their end once there is one.
    pub started: BTreeMap<TaskId, Option<End>>,
    /// The assignments saved on disk.
    pub saved: Assignments,
    /// Time of the last lease renewal, as the shims read it.
    pub lease_renewed: Option<BootMs>,
    /// Last process id used.
    pub last_pid: u32,
    /// Names of the volumes that containers have used.
    pub volumes: BTreeSet<String>,
    /// Volumes and standby copies of the database.
    pub database: crate::standby::Disk,
}

impl Machine {
    /// Returns true if a container runs with the volumes of the database.
    #[must_use]
    pub fn has_writer(&self) -> bool {
        self.written_volumes().next().is_some()
    }

    /// Returns the volumes of the database with which containers run.
    pub fn written_volumes(&self) -> impl Iterator<Item = &String> {
        let running = self.containers.iter().filter(|(_, own)| own.exit.is_none());
        running.flat_map(|(task, _)| self.database.users.get(task).into_iter().flatten())
    }

    /// Returns true if the saved assignments include a task, so that the next daemon finds it.
    #[must_use]
    pub fn has_assignment(&self, task: TaskId) -> bool {
        let ids = self.saved.tasks.iter().filter_map(|t| t.task.as_ref());
        ids.filter_map(|t| convert::task_id(&t.id).ok())
            .any(|id| id == task)
    }

    /// Ends all containers, as a power loss does.
    pub fn lose_power(&mut self) {
        self.lease_renewed = None;
        self.containers
            .retain(|_, container| container.exit.is_some());
    }
}
