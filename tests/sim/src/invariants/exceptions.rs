//! All cases in which the property of an invariant is violated, and the run continues nevertheless.
//!
//! An invariant consults an exception only when its check would otherwise fail. So the counts that `sim` prints are
//! violations that the product really commits, and an exception that stays at 0 over many seeds can go.

use std::collections::BTreeMap;

macro_rules! exceptions {
    ($($(#[doc = $reason:literal])+ $name:ident,)+) => {
        /// An excused violation. The comment of each begins with its invariant, and gives the reason.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Exception {
            $($(#[doc = $reason])+ $name,)+
        }

        impl Exception {
            /// All exceptions.
            pub const ALL: &[Self] = &[$(Self::$name),+];
        }
    };
}

exceptions! {
    /// Slots run once: a task's node was marked as down or removed. The managers can't stop the task, and replace it.
    ReplacedOnLostNode,
    /// Slots run once: a node restarted a task without a manager, because the acknowledgement of its end was lost.
    RestartedWithoutManager,
    /// Slots run once: the service's updates have started the new task first at some time since the later task was planned.
    UpdateStartsFirst,

    /// Exclusive slots run once: the service was not exclusive at some time since the later task was created.
    CreatedBeforeExclusive,
    /// Exclusive slots run once: a node restarted a task of a version that is not exclusive, without a manager.
    RestartedBeforeExclusive,

    /// Updates start first: the successor needs a volume that an outgoing task of another service still has.
    SuccessorAwaitsVolume,
    /// Updates start first: a network has no address left for the successor.
    NoAddressForSuccessor,
    /// Updates start first: the service has a port, reserved memory or a limit per node, and no node surely has room for both.
    NoRoomForSuccessor,
    /// Updates start first: the slot has begun to update stop-first for one of the three reasons above, and continues so.
    UpdateBegunStopFirst,

    /// Failed releases cost no capacity: a slot's second task may have been on its way when the first one failed.
    SecondTaskWasOnItsWay,
    /// Failed releases cost no capacity: an earlier revision of the same series has written data in the slot, so only a user
    /// may return it.
    SlotHasWrittenData,
    /// Failed releases cost no capacity: a changed service of the stack with a volume may be a database that is starting, so the
    /// task gets further attempts.
    DatabaseIsStarting,

    /// Placements are allowed: a slot returns to the revision that has worked, and doesn't wait for dependencies again.
    ReturnSkipsDependencies,

    /// The changes sent equal a full message: they differ only in details that matter at a task's start or end, and are sent
    /// then, or in the stack of a removed service.
    DetailsAreSentLater,

    /// Watches miss nothing: a change that the state had when it was read again is returned once more.
    ChangeRepeatedAfterRead,

    /// The cluster converges: a task has no node, and none suits it.
    NoSuitableNode,
    /// The cluster converges: a slot's task stays on a node that is down, because no other node suits it.
    TaskStaysOnLostNode,
    /// The cluster converges: an exclusive task without a lease is on a lost host. Only the node's removal ends the wait.
    ExclusiveSlotAwaitsRemoval,
    /// The cluster converges: a node that is down can't confirm the end of a task whose slot or service is gone.
    RemovedTaskOnLostNode,
    /// The cluster converges: a removed stack keeps its services while a lost host may run one of their exclusive tasks.
    RemovedStackOnLostNode,
    /// The cluster converges: an outdated task keeps running while its service's update is paused or waits.
    UpdateHasNotEnded,
    /// The cluster converges: the old task of an update keeps running, because no node suits its successor.
    SuccessorHasNoNode,
    /// The cluster converges: the old task of an update keeps running beside a prefetch, because another member is down.
    UpdateAwaitsMember,
    /// The cluster converges: a restore's download on a lost host is given up only after minutes.
    DownloadOnLostHost,
    /// The cluster converges: a move's first copy from or to a node that is down is given up only after minutes. The services
    /// run meanwhile.
    CopyWithLostNode,
    /// The cluster converges in time: after a reboot, a task waits for its dependencies for up to
    /// [`START_ORDER_MS`](api::model::START_ORDER_MS).
    StartOrderTakesLonger,
}

/// Number of times that each exception has applied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Excused(BTreeMap<Exception, u64>);

impl Excused {
    /// Returns `applies`, and counts the exception if that is true. Call it only for a violation.
    pub fn by(&mut self, exception: Exception, applies: bool) -> bool {
        if applies {
            self.note(exception);
        }
        applies
    }

    /// Counts a violation that an exception excuses.
    pub fn note(&mut self, exception: Exception) {
        *self.0.entry(exception).or_default() += 1;
    }

    /// Returns the number of times that an exception has applied.
    #[must_use]
    pub fn count(&self, exception: Exception) -> u64 {
        self.0.get(&exception).copied().unwrap_or(0)
    }

    /// Adds other counts.
    pub fn add(&mut self, other: &Self) {
        for (exception, count) in &other.0 {
            *self.0.entry(*exception).or_default() += count;
        }
    }
}
