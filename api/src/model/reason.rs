//! The reasons in messages of tasks, updates and restores that code decides on.
//!
//! The state and the nodes of earlier releases have only the text. So each text is a stored format, and only this file reads it.

use std::fmt;

/// A reason. A message begins with its text, and may add details.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A task waits while the nodes inspect the source of its bind.
    AwaitsPaths,
    /// A task waits for another service.
    AwaitsService,
    /// A node has stopped a container for a consistent copy of its volumes.
    StoppedForCopy,
    /// A container was stopped at the end of its lease.
    LeaseExpired,
    /// A `start-first` update has stopped a task before starting its successor.
    StoppedFirst,
    /// A rebalance has ended early.
    RebalanceStopped,
    /// No failure has caused a rollback.
    RollbackRequested,
    /// A user has undone a restore.
    RestoreCancelled,
    /// An update or a drain waits until other replicas are up.
    AwaitsReplicas,
    /// The tasks of a release wait for the backup or the restore of a volume.
    AwaitsData,
    /// A task doesn't listen on the port of its route, or fails its health path.
    ClosedRoute,
}

const TEXTS: [(Reason, &str); 11] = [
    (
        Reason::AwaitsPaths,
        "waits for the nodes to report whether they have",
    ),
    (Reason::AwaitsService, "waits for service"),
    (Reason::StoppedForCopy, "stopped for a copy of its volumes"),
    (Reason::LeaseExpired, "its lease expired"),
    (
        Reason::StoppedFirst,
        "no node has room for a new task beside the old one, so the old one stops first",
    ),
    (Reason::RebalanceStopped, "the rebalance was stopped"),
    (Reason::RollbackRequested, "a user asked for it"),
    (Reason::RestoreCancelled, "a user has cancelled it"),
    (Reason::AwaitsReplicas, "waits for other replicas"),
    (Reason::AwaitsData, "the release waits for the"),
    (Reason::ClosedRoute, "it doesn't serve its route"),
];

impl Reason {
    /// Returns the reason of a message, which may follow a task's exit code.
    #[must_use]
    pub fn of(message: &str) -> Option<Self> {
        let after_code = (message.strip_prefix("exit code ")).and_then(|it| it.split_once(": "));
        let message = after_code.map_or(message, |(_, rest)| rest);
        let found = TEXTS.iter().find(|(_, text)| {
            (message.strip_prefix(text))
                .is_some_and(|rest| !rest.starts_with(|c| c != ' ' && c != ':'))
        });
        found.map(|(reason, _)| *reason)
    }

    /// Returns true if a message has this reason.
    #[must_use]
    pub fn is_in(self, message: &str) -> bool {
        Self::of(message) == Some(self)
    }

    /// Returns true for the message of a task that only waits for its turn in a normal start.
    #[must_use]
    pub fn is_turn(message: &str) -> bool {
        matches!(
            Self::of(message),
            Some(Self::AwaitsPaths | Self::AwaitsService | Self::AwaitsData)
        )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(TEXTS[*self as usize].1)
    }
}

#[cfg(test)]
mod tests {
    use super::Reason::*;
    use super::*;

    #[test]
    fn the_messages_that_0_2_0_has_stored_keep_their_reasons() {
        for (message, expected) in [
            (
                "waits for the nodes to report whether they have /srv",
                Some(AwaitsPaths),
            ),
            ("waits for service db to start", Some(AwaitsService)),
            ("waits for service-host, which is down", None),
            (
                "exit code 143: stopped for a copy of its volumes",
                Some(StoppedForCopy),
            ),
            ("its lease expired: no contact", Some(LeaseExpired)),
            (
                "no node has room for a new task beside the old one, so the old one stops first",
                Some(StoppedFirst),
            ),
            (
                "the rebalance was stopped: a task has failed",
                Some(RebalanceStopped),
            ),
            ("a user asked for it", Some(RollbackRequested)),
            ("a user has cancelled it", Some(RestoreCancelled)),
            ("exit code 1", None),
        ] {
            assert_eq!(Reason::of(message), expected, "{message}");
        }
        assert!(
            TEXTS
                .iter()
                .all(|(reason, text)| reason.to_string() == *text)
        );
    }
}
