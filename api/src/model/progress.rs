//! The state of a service on its way to its configuration, and the causes of failures.

use super::{Message, Reason, Task, TaskId, TaskState};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// The leader's judgement of one service. Releases and waiting clients both follow it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Proto)]
pub struct ServiceProgress {
    #[proto(with = lenient)]
    pub stage: ServiceStage,
    #[proto(with = lenient)]
    pub cause: FailureCause,
    /// Newest failure, or the reason for a wait; may be empty.
    #[proto(marked)]
    pub text: Message,
    /// Task whose output may explain the failure.
    pub failed_task: Option<TaskId>,
    /// Name of that task.
    pub failed_name: String,
    /// Task whose container runs and that isn't ready yet, or the running task of a job.
    pub starting_task: Option<TaskId>,
    /// Name of that task.
    pub starting_name: String,
    /// Number of the tasks beyond the desired ones that have not stopped yet.
    pub surplus: u32,
    /// Milliseconds after which [`ServiceStage::Troubled`] counts as a failure.
    pub patience_ms: u64,
}

/// Stage of a service. Among those of its slots, the greatest decides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Proto)]
pub enum ServiceStage {
    /// All tasks have worked.
    Works,
    /// All tasks are ready, and are watched for failures.
    Watched,
    /// A task waits for its turn.
    #[default]
    Waiting,
    /// A node prepares or starts a task, or a job runs.
    Starting,
    /// The successor of a failed task starts, or is watched.
    Retrying,
    /// A task has failed or has no node, and the cluster will try again.
    Troubled,
    /// The cluster doesn't try again.
    Failed,
}

/// Kind of the failure of an update or a release.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "snake_case")]
pub enum FailureCause {
    /// Nothing has failed, or a manager before 0.5.0 has stored the failure.
    #[default]
    None,
    /// A task has ended or become unhealthy.
    Crash,
    /// A node can't start a task.
    Rejected,
    /// No node suits a task, or its node is down.
    NoNode,
    /// A task doesn't listen on the port of its route, or fails its health path.
    Route,
    /// New tasks fail requests that worked before.
    Requests,
    /// A job has failed, such as a migration.
    Job,
    /// It waits for a service that has failed.
    Dependency,
    /// No node could fetch an image.
    Image,
    /// The restore point can't be taken.
    Backup,
    /// A volume can't be restored.
    Restore,
    /// Another change has taken a route, a port or a name meanwhile.
    Conflict,
}

impl FailureCause {
    /// Returns the cause of a task's failure.
    #[must_use]
    pub fn of(task: &Task) -> Self {
        match task.status.state {
            TaskState::Rejected => Self::Rejected,
            _ if Reason::ClosedRoute.is_in(&task.status.message) => Self::Route,
            _ => Self::Crash,
        }
    }

    /// Returns true if there is no cause.
    #[must_use]
    pub fn is_none(&self) -> bool {
        *self == Self::None
    }

    /// Returns the way on after a deploy has failed for this cause.
    #[must_use]
    pub fn advice(self) -> &'static str {
        match self {
            Self::Image => {
                "push or load the image, and the release goes on by itself. Or correct its name and deploy again"
            }
            Self::Backup => {
                "correct the cause and deploy again. To release without that backup, add --accept no-restore-point:STACK"
            }
            _ => "correct the cause and deploy again",
        }
    }

    /// Returns the name, as in JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Crash => "crash",
            Self::Rejected => "rejected",
            Self::NoNode => "no_node",
            Self::Route => "route",
            Self::Requests => "requests",
            Self::Job => "job",
            Self::Dependency => "dependency",
            Self::Image => "image",
            Self::Backup => "backup",
            Self::Restore => "restore",
            Self::Conflict => "conflict",
        }
    }
}
