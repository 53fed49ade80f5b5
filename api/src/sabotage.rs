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
    /// An update stops a replica with its own data although another one is down.
    UpdateIgnoresQuorum,
    /// A policy ends when its volume leaves the Compose file, or its stack is removed.
    PolicyLeavesWithFile,
    /// Only the reader of a Compose file makes services exclusive for `x-standby`.
    ExclusiveOnlyByFile,
    /// A release deletes the volumes without a name of the services that it removes, without a word.
    UnnamedDataDeleted,
    /// A change warns only if a path gets another named volume.
    OnlyNewMountsAreJudged,
    /// A release removes services before it has worked.
    RemovedAtOnce,
    /// After a change by hand, a rollback passes over the newest release.
    RollbackSkipsRelease,
    /// `doctor` promises a failover for each volume with a standby.
    DoctorIgnoresObstacles,
    /// A one-off command counts as a second writer, so that a dump has no service.
    CommandCountsAsWriter,
}

impl Bug {
    /// Bugs that only sequences of edits show.
    pub const OF_EDITS: [Self; 8] = [
        Self::PolicyLeavesWithFile,
        Self::ExclusiveOnlyByFile,
        Self::UnnamedDataDeleted,
        Self::OnlyNewMountsAreJudged,
        Self::RemovedAtOnce,
        Self::RollbackSkipsRelease,
        Self::DoctorIgnoresObstacles,
        Self::CommandCountsAsWriter,
    ];

    /// Bugs that faults and timing show.
    pub const ALL: [Self; 22] = [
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
        Self::UpdateIgnoresQuorum,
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
