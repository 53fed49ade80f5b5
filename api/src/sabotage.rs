//! Reproduction of historic bugs, to test that the simulator detects them.
//!
//! Compiled only with the feature `sabotage`, which releases don't have. Each thread has at most one active bug.

use std::cell::Cell;

/// A historic bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Bug {
    /// The address of an ended task is never freed.
    AddressLeaked,
    /// An address in use is assigned again.
    AddressLeasedTwice,
    /// A late status moves a task back to an earlier state.
    StatusMovesBack,
    /// An update removes a template that tasks still use.
    VersionForgotten,
    /// The next task of a slot starts before the previous one has ended.
    SlotStartsEarly,
    /// A failing task restarts forever without a delay.
    RestartStorm,
    /// Tasks are assigned to nodes whose published ports are in use.
    CapacityExceeded,
    /// Ended tasks are never removed.
    HistoryUnbounded,
    /// The endpoint of an ended task is not removed.
    EndpointLeftBehind,
    /// A node receives secrets that none of its tasks uses.
    SecretToWrongNode,
    /// A new leader considers nodes down before they can reconnect.
    NewLeaderImpatient,
    /// The leases of tasks on a node that is down are ignored.
    LeaseForgotten,
    /// A leader that lost its quorum for a while considers nodes down that could not reach it in that time.
    SilenceAloneCounts,
    /// A paused node loses its running tasks.
    PauseDrains,
    /// An update replaces all tasks at once, whatever its settings.
    UpdateUnlimited,
    /// An update that starts the new task first stops the old one before the new one is ready.
    SuccessorNotAwaited,
    /// The volumes of a removed node are forgotten, so their tasks start empty elsewhere.
    RemovedNodeHoldsNothing,
    /// Each new task gets the service's current revision, also one that is known to fail.
    NoWayBack,
    /// The tasks of a volume whose only restore has failed start empty.
    FailedRestoreHoldsNothing,
    /// After a restore, the next round overwrites the standbys that were the only copy of lost data.
    HeldStandbyOverwritten,
    /// A switch that keeps failing holds the services down without a finding.
    FailedSwitchIsSilent,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Self; 21] = [
        Self::AddressLeaked,
        Self::AddressLeasedTwice,
        Self::StatusMovesBack,
        Self::VersionForgotten,
        Self::SlotStartsEarly,
        Self::RestartStorm,
        Self::CapacityExceeded,
        Self::HistoryUnbounded,
        Self::EndpointLeftBehind,
        Self::SecretToWrongNode,
        Self::NewLeaderImpatient,
        Self::LeaseForgotten,
        Self::SilenceAloneCounts,
        Self::PauseDrains,
        Self::UpdateUnlimited,
        Self::SuccessorNotAwaited,
        Self::RemovedNodeHoldsNothing,
        Self::NoWayBack,
        Self::FailedRestoreHoldsNothing,
        Self::HeldStandbyOverwritten,
        Self::FailedSwitchIsSilent,
    ];
}

thread_local! {
    static ON: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Returns true if the bug is active in this thread.
#[must_use]
pub fn has(bug: Bug) -> bool {
    ON.get() == Some(bug)
}

/// Activates a bug in this thread, or none.
pub fn set(bug: Option<Bug>) {
    ON.set(bug);
}
