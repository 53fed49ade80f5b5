//! Errors of the store.

use crate::types::{Peer, TypeConfig};
use api::state::ApplyError;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use std::io;
use std::time::Duration;

/// Error of opening a store.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Settings that contradict each other.
    #[error("invalid Raft settings: {0}")]
    Settings(String),
    /// A failure of the disk, or a file that can't be read.
    #[error("{0}")]
    Disk(#[from] io::Error),
    /// Missing entries between the newest undamaged snapshot and the beginning of the log.
    #[error(
        "the log begins after entry {purged}, and the snapshots reach only entry {snapshot}{}; remove this manager's state and join the cluster again, or restore a backup",
        listed(damaged)
    )]
    Gap {
        /// Last entry that was purged from the log.
        purged: u64,
        /// Last entry in the newest undamaged snapshot, 0 without a snapshot.
        snapshot: u64,
        /// Errors of the damaged snapshots.
        damaged: Vec<io::Error>,
    },
    /// An error of openraft at its start.
    #[error("can't start Raft from the state in {0}")]
    Raft(String),
}

fn listed(errors: &[io::Error]) -> String {
    errors.iter().map(|error| format!(" ({error})")).collect()
}

/// Error of a proposal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The state refused the change. It was not made.
    #[error(transparent)]
    Refused(#[from] ApplyError),
    /// This manager doesn't lead. The change was not made.
    #[error("this manager does not lead{}", leader.as_ref().map(|l| format!("; {l} does")).unwrap_or_default())]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<Peer>,
    },
    /// The change exceeds the size of a log entry. It was not made.
    #[error("the change is too large: {bytes} bytes, {limit} are allowed; make it in parts")]
    TooLarge {
        /// Size of the change.
        bytes: usize,
        /// Largest size that is allowed.
        limit: usize,
    },
    /// No majority confirmed the change in time, or Raft has stopped. The text says so where the change may still be
    /// made.
    #[error("{0}")]
    Unavailable(String),
}

/// Error of a proposal that no majority has confirmed in time.
pub(crate) fn unconfirmed(timeout: Duration) -> ProposeError {
    ProposeError::Unavailable(format!(
        "no majority of the managers confirmed the change within {} s; it may still be made",
        timeout.as_secs()
    ))
}

/// Error of an operation after Raft has stopped.
pub(crate) fn stopped(error: impl std::fmt::Display) -> ProposeError {
    ProposeError::Unavailable(format!("Raft has stopped on this manager: {error}"))
}

/// Returns why Raft has stopped. openraft passes the store's error on as text, behind words of its own and the type's
/// name; this returns the store's text alone.
pub(crate) fn stop_reason(fatal: &Fatal<TypeConfig>) -> String {
    let text = fatal.to_string();
    match text.split_once(&format!("{}: ", std::any::type_name::<std::io::Error>())) {
        Some((_, error)) => error.to_owned(),
        None => text,
    }
}

/// Translates openraft's error of a write that must not be repeated.
pub(crate) fn write_failed(
    error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> ProposeError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            ProposeError::NotLeader { leader: forward.leader_node }
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => ProposeError::Unavailable(
            "another manager became the leader before the change was confirmed; the change may still have been made".into(),
        ),
        RaftError::APIError(other) => ProposeError::Unavailable(other.to_string()),
        RaftError::Fatal(fatal) => stopped(stop_reason(&fatal)),
    }
}
