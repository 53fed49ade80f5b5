//! The ways in which a task ends on its node.

use super::KILLED;
use api::model::Reason;
use runtime::StopCause;

/// Exit status of a container.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(from = "SavedExit", into = "SavedExit")]
pub struct Exit {
    /// Exit code; 128 + signal if a signal killed the container.
    pub code: i32,
    /// Reason for the end, if there is one beyond the exit code. Otherwise empty.
    pub message: String,
    /// Reason that `message` describes, if code decides on it.
    pub reason: Option<Reason>,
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
            let killed = if status.code == KILLED {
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
            reason: reason_of(status),
        }
    }
}

/// Returns the reason for the message that [`Exit::new`] writes.
fn reason_of(status: &runtime::ExitStatus) -> Option<Reason> {
    if status.oom_killed {
        // This reason means that the container's first process has survived.
        return (status.code != KILLED).then_some(Reason::OutOfMemory);
    }
    match status.cause {
        Some(StopCause::LeaseExpired) => Some(Reason::LeaseExpired),
        Some(StopCause::VolumeSnapshot) => Some(Reason::StoppedForCopy),
        Some(StopCause::ShimKilled | StopCause::Unknown) => None,
        // Shims outlive an upgrade, and those before 0.7.0 record only a text.
        None => api::earlier::reason(status.message.as_deref()?),
    }
}

/// An [`Exit`] on disk. Versions before 0.7.0 write and read only `code` and `message`.
#[derive(serde::Serialize, serde::Deserialize)]
struct SavedExit {
    code: i32,
    message: String,
    /// Present with each message of this version, also if the message has no reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    marks: Option<SavedMarks>,
}

/// Meaning of a saved message.
#[derive(serde::Serialize, serde::Deserialize)]
struct SavedMarks {
    /// Number of the [`Reason`], which is the same as on the wire.
    reason: Option<usize>,
}

impl From<Exit> for SavedExit {
    fn from(exit: Exit) -> Self {
        let reason = exit.reason.map(|reason| reason as usize);
        Self {
            code: exit.code,
            marks: (!exit.message.is_empty()).then_some(SavedMarks { reason }),
            message: exit.message,
        }
    }
}

impl From<SavedExit> for Exit {
    fn from(saved: SavedExit) -> Self {
        let reason = match saved.marks {
            Some(marks) => marks.reason.and_then(Reason::numbered),
            None => api::earlier::reason(&saved.message),
        };
        Self {
            code: saved.code,
            message: saved.message,
            reason,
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

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::lease::EXPIRED;

    fn status(message: &str, cause: Option<StopCause>) -> runtime::ExitStatus {
        runtime::ExitStatus {
            code: 143,
            signal: None,
            oom_killed: false,
            finished_at_ms: 0,
            message: Some(message.into()),
            cause,
        }
    }

    #[test]
    fn the_text_gives_the_reason_only_if_no_cause_is_recorded() {
        for (message, cause, reason) in [
            (
                "a",
                Some(StopCause::LeaseExpired),
                Some(Reason::LeaseExpired),
            ),
            (
                "a",
                Some(StopCause::VolumeSnapshot),
                Some(Reason::StoppedForCopy),
            ),
            (EXPIRED, Some(StopCause::ShimKilled), None),
            (EXPIRED, None, Some(Reason::LeaseExpired)),
        ] {
            let exit = Exit::new(&status(message, cause), None);
            assert_eq!(exit.reason, reason, "{cause:?}");
            let end = End::Exited(exit);
            let saved = serde_json::to_string(&end).unwrap();
            assert_eq!(serde_json::from_str::<End>(&saved).unwrap(), end);
        }
    }

    #[test]
    fn a_saved_end_is_read_after_an_upgrade_and_after_a_downgrade() {
        #[derive(serde::Serialize, serde::Deserialize)]
        struct EarlierExit {
            code: i32,
            message: String,
        }

        let status = status(EXPIRED, Some(StopCause::LeaseExpired));
        let end = End::Exited(Exit::new(&status, None));
        let saved = serde_json::to_string(&end).unwrap();
        let earlier: EarlierExit = serde_json::from_str(&saved).unwrap();
        let saved = serde_json::to_string(&earlier).unwrap();
        assert_eq!(serde_json::from_str::<End>(&saved).unwrap(), end);
    }
}
