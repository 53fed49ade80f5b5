//! Updates of services: the settings that a user chooses, and the progress.

use super::{FailureCause, Message, NodeId, TaskId, Timestamp};
use crate::wire::Proto;
use serde::{Deserialize, Serialize};

/// Way in which tasks are replaced after a change of their service. The defaults are Swarm's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(default)]
pub struct UpdatePolicy {
    /// Number of tasks replaced at the same time; 0 for all.
    pub parallelism: u32,
    /// Time in milliseconds between a task that is ready and the replacement of the next one.
    pub delay_ms: u64,
    /// Time in milliseconds for which a task that became ready is watched for a failure.
    pub monitor_ms: u64,
    /// Reaction to failures.
    pub failure_action: FailureAction,
    /// Failures without a reaction, in thousandths of the service's tasks.
    pub max_failure_permille: u32,
    /// Order in which a task and its successor stop and start.
    pub order: UpdateOrder,
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay_ms: 0,
            monitor_ms: 5_000,
            failure_action: FailureAction::Pause,
            max_failure_permille: 0,
            order: UpdateOrder::StopFirst,
        }
    }
}

impl UpdatePolicy {
    /// Returns true for the default settings.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Reaction to an update whose tasks fail.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "kebab-case")]
pub enum FailureAction {
    /// Replaces no further task, and returns the failed slots to the last revision that worked.
    #[default]
    Pause,
    /// Replaces the other tasks all the same.
    Continue,
    /// Returns to the configuration before the update. In a rollback the same as `Pause`.
    Rollback,
}

impl FailureAction {
    /// Returns the name, as in a Compose file.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Continue => "continue",
            Self::Rollback => "rollback",
        }
    }
}

/// Order in which a task and its successor stop and start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    /// The old task ends before the new one starts.
    #[default]
    StopFirst,
    /// The old task runs until the new one is ready.
    StartFirst,
}

impl UpdateOrder {
    /// Returns the name, as in a Compose file.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::StopFirst => "stop-first",
            Self::StartFirst => "start-first",
        }
    }
}

/// Progress of a service's last update.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct UpdateStatus {
    /// The progress.
    pub state: UpdateState,
    /// Start of the update.
    pub started_at: Timestamp,
    /// End of the update; 0 before.
    pub ended_at: Timestamp,
    /// Reason for a pause or a rollback, or a remark about the update.
    #[proto(marked)]
    pub message: Message,
    /// Tasks that a rebalance moves, sorted by slot. Empty in other updates, and after the end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<TaskMove>,
    /// The configuration is not tried again until the service is deployed or restarted: slots return to the last revision that
    /// worked, and a job gets no further task.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_final: bool,
    /// Kind of the failure that has paused it, has caused the rollback, or after which it has continued.
    #[serde(default, skip_serializing_if = "FailureCause::is_none")]
    #[proto(default)]
    pub cause: FailureCause,
}

impl UpdateStatus {
    /// Returns true if the update has failed, and has gone on because of `failure_action: continue`.
    #[must_use]
    pub fn has_continued(&self) -> bool {
        matches!(self.state, UpdateState::Updating | UpdateState::Completed)
            && !self.cause.is_none()
    }
}

/// Step of a rebalance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Proto)]
pub struct TaskMove {
    /// Slot of the task.
    pub slot: u32,
    /// Task to replace.
    pub task: TaskId,
    /// Node for the successor.
    pub node: NodeId,
}

/// State of an update.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, Proto)]
#[serde(rename_all = "snake_case")]
pub enum UpdateState {
    /// Tasks are being replaced.
    #[default]
    Updating,
    /// New tasks have failed, and no further task is replaced.
    Paused,
    /// All tasks have the current configuration.
    Completed,
    /// Tasks return to the configuration before the update.
    RollingBack,
    /// Tasks with the previous configuration have failed, too.
    RollbackPaused,
    /// All tasks have the configuration before the update.
    RolledBack,
}

impl UpdateState {
    /// Returns the name, as in tables and JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Updating => "updating",
            Self::Paused => "paused",
            Self::Completed => "completed",
            Self::RollingBack => "rolling_back",
            Self::RollbackPaused => "rollback_paused",
            Self::RolledBack => "rolled_back",
        }
    }

    /// Returns true if the update is over.
    #[must_use]
    pub fn has_ended(self) -> bool {
        matches!(self, Self::Completed | Self::RolledBack)
    }

    /// Returns true if the tasks return to an earlier configuration, or have returned to it.
    #[must_use]
    pub fn is_rollback(self) -> bool {
        matches!(
            self,
            Self::RollingBack | Self::RollbackPaused | Self::RolledBack
        )
    }
}
