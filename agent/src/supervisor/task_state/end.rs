//! The ways in which a task ends on its node.

/// Exit status of a container.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Exit {
    /// Exit code; 128 + signal if a signal killed the container.
    pub code: i32,
    /// Reason for the end, if there is one beyond the exit code. Otherwise empty.
    pub message: String,
}

impl Exit {
    /// Converts the runtime's exit status. `memory_max` is the container's memory limit in bytes.
    #[must_use]
    pub fn new(status: &runtime::ExitStatus, memory_max: Option<u64>) -> Self {
        let message = if status.oom_killed {
            let reason = match memory_max {
                Some(bytes) => format!("limit {}", api::text::memory(bytes)),
                None => "it has no limit: the node has no memory left".to_owned(),
            };
            // The first process may have survived another one of the container.
            let killed = if status.code == 137 {
                "killed"
            } else {
                "a process was killed"
            };
            format!("{killed}: out of memory ({reason})")
        } else {
            status.message.clone().unwrap_or_default()
        };
        Self {
            code: status.code,
            message,
        }
    }
}

/// End of a task. It is saved to disk until the managers remove the task from this node, so that the task is not started
/// twice.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(untagged)]
pub enum End {
    /// The container ended.
    Exited(Exit),
    /// No container was started.
    Rejected {
        /// Reason for the failure.
        #[serde(rename = "refused")]
        reason: String,
    },
}
