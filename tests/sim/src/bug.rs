//! Historic bugs that can be brought back, to test that the simulator finds them.
//!
//! One bug at a time is active in a thread. Bugs in the simulator's models are always available, those in product code
//! only with the feature `sabotage`.

use std::cell::Cell;

/// A historic bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// A leader commits an entry as soon as its own log has it.
    CommittedWithoutQuorum,
    /// An entry is acknowledged before it is durable.
    AcknowledgedBeforeSync,
    /// A manager votes for every candidate.
    TwoVotesInOneTerm,
    /// A leader answers reads without confirming that it still leads.
    ReadWithoutConfirmation,
    /// A leader acknowledges heartbeats, which renews leases, without confirming that it still leads.
    HeartbeatsAcknowledgedWithoutConfirmation,
    /// An agent starts an exclusive task because its lease is valid, without checking that the task is still assigned.
    ExclusiveStartedUnassigned,
    /// A stale leader sends assignments to nodes that connect to it.
    StaleLeaderDispatches,
    /// Some changes are missing in the watches of the state.
    WatchEventLost,
    /// The log is never compacted.
    LogNeverCompacted,
    /// A daemon that starts removes the containers it finds.
    StartRemovesContainers,
    /// A standby is promoted while tasks of the lost node may still run.
    PromotedBeforeLeaseEnds,
    /// A round changes the files of a standby before it has arrived completely.
    StandbyWrittenInPlace,
    /// A move misses the last write.
    MoveSkipsLastChanges,
    /// A bug in product code.
    #[cfg(feature = "sabotage")]
    Product(api::sabotage::Bug),
}

impl Bug {
    /// Returns all bugs that this build can bring back.
    #[must_use]
    pub fn all() -> Vec<Self> {
        let mut all = vec![
            Self::CommittedWithoutQuorum,
            Self::AcknowledgedBeforeSync,
            Self::TwoVotesInOneTerm,
            Self::ReadWithoutConfirmation,
            Self::HeartbeatsAcknowledgedWithoutConfirmation,
            Self::ExclusiveStartedUnassigned,
            Self::StaleLeaderDispatches,
            Self::WatchEventLost,
            Self::LogNeverCompacted,
            Self::StartRemovesContainers,
            Self::PromotedBeforeLeaseEnds,
            Self::StandbyWrittenInPlace,
            Self::MoveSkipsLastChanges,
        ];
        #[cfg(feature = "sabotage")]
        all.extend(api::sabotage::Bug::ALL.map(Self::Product));
        all.sort_unstable();
        all
    }
}

thread_local! {
    static ON: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Returns true if a bug is active in this thread.
#[must_use]
pub fn is_active(bug: Bug) -> bool {
    ON.get() == Some(bug)
}

/// Activates a bug in this thread, or none.
pub fn set(bug: Option<Bug>) {
    ON.set(bug);
    #[cfg(feature = "sabotage")]
    api::sabotage::set(match bug {
        Some(Bug::Product(bug)) => Some(bug),
        _ => None,
    });
}
