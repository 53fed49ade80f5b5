//! A container in memory, with its exec processes.

use crate::error::blocking;
use crate::record::{Record, Status};
use crate::{Error, Result};
use agent::shared::TaskDir;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, MutexGuard, oneshot, watch};

/// A single container or a task.
pub struct Container {
    /// Id for clients. The runtime has [`Self::runtime_id`].
    pub id: String,
    pub dir: TaskDir,
    pub(crate) record: watch::Sender<Arc<Record>>,
    /// Held during each change. Never held while waiting for the container's process to end.
    pub(crate) changing: Mutex<Pending>,
    /// Cloned by each reader or writer of the container's files, which then stay mounted.
    pub(crate) file_users: Arc<()>,
    /// Set for a task that `docker restart` stops.
    pub(crate) restart_requested: AtomicBool,
    /// Set for a task that `docker stop` or `docker kill` ends.
    pub(crate) stop_requested: AtomicBool,
    pub(crate) execs: watch::Sender<Vec<Arc<Exec>>>,
}

/// Input for the container's next start.
#[derive(Default)]
pub(crate) struct Pending {
    pub attachments: Vec<oneshot::Sender<runtime::Attachment>>,
    /// Delay of the last start by the restart policy.
    pub backoff: Duration,
    /// True between the stop and the start of a user's restart.
    pub is_restart: bool,
}

/// An additional process in a container.
pub struct Exec {
    pub id: String,
    pub request: ExecRequest,
    pub(crate) state: watch::Sender<ExecState>,
}

/// Settings of an [`Exec`].
#[derive(Debug, Clone, Default)]
pub struct ExecRequest {
    pub spec: runtime::ExecSpec,
    /// `USER[:GROUP]`; empty for the container's.
    pub user: String,
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    /// Keys that detach the client, as it has written them.
    pub detach_keys: String,
}

#[derive(Debug, Clone)]
pub enum ExecState {
    Created {
        at: Instant,
    },
    Starting,
    Running {
        pid: i32,
        control: runtime::ExecControl,
    },
    Exited {
        code: i32,
        at: Instant,
    },
}

impl Exec {
    pub fn state(&self) -> ExecState {
        self.state.borrow().clone()
    }
}

impl Container {
    pub(crate) fn new(record: Record, dir: TaskDir) -> Arc<Self> {
        Arc::new(Self {
            id: record.id.clone(),
            dir,
            record: watch::Sender::new(Arc::new(record)),
            changing: Mutex::default(),
            file_users: Arc::default(),
            restart_requested: AtomicBool::new(false),
            stop_requested: AtomicBool::new(false),
            execs: watch::Sender::default(),
        })
    }

    /// Returns the container's id in the runtime. For a task, that is the task's id.
    pub fn runtime_id(&self) -> &str {
        self.dir.name()
    }

    /// Returns the current settings and state.
    pub fn record(&self) -> Arc<Record> {
        self.record.borrow().clone()
    }

    pub fn status(&self) -> Status {
        self.record.borrow().state.status
    }

    /// Returns the record of a container that has a process.
    pub fn running(&self) -> Result<Arc<Record>> {
        let record = self.record();
        match record.state.status.has_process() {
            true => Ok(record),
            false => Err(Error::not_running(&record.name)),
        }
    }

    /// Waits for other changes to finish. Fails if one of them has removed the container.
    pub(crate) async fn lock(&self) -> Result<MutexGuard<'_, Pending>> {
        let pending = self.changing.lock().await;
        match self.status() {
            Status::Removed => Err(Error::NotFound(format!("No such container: {}", self.id))),
            _ => Ok(pending),
        }
    }

    /// Does the same as [`Self::lock`], and refuses tasks.
    pub(crate) async fn lock_own(&self) -> Result<MutexGuard<'_, Pending>> {
        let record = self.record();
        if record.is_task() {
            return Err(Error::only_for_cluster(&record.name));
        }
        self.lock().await
    }

    /// Changes the record in memory.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Record)) {
        self.record
            .send_modify(|record| change(Arc::make_mut(record)));
    }

    /// Writes the record to disk. The caller holds the lock.
    pub(crate) async fn save(&self) -> Result<()> {
        let (record, dir) = (self.record(), self.dir.clone());
        blocking(move || record.save(&dir)).await
    }

    /// Saves a change that holds in any case: containers have to stop on a full disk, too.
    pub(crate) async fn save_or_log(&self) {
        if let Err(error) = self.save().await {
            tracing::error!(container = %self.id, %error, "can't save the container's state");
        }
    }
}
