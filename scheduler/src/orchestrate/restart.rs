//! Decides whether and when a task that ended gets a successor.
//!
//! All times are by the leader's clock, since the nodes' clocks may differ. The leader records the end of a task by
//! changing its desired state to shutdown; the task's `updated_at` is then the time of its end.

use api::model::{
    CRASH_LOOP_MS, RestartCondition, RestartPolicy, ServiceSpec, Task, TaskState, Timestamp,
};
use support::Backoff;

/// Delays of the restarts after quick ends.
const BACKOFF: Backoff = Backoff::ms(100, DELAY_MS_MAX);
pub(super) const DELAY_MS_MAX: u64 = 5_000;
/// Number of quick ends in a row that reach the greatest delay: 100, 200, 400, 800, 1600, 3200, 5000.
const BACKOFF_STEPS: usize = 7;
/// A task that lived this long, ms, resets the backoff.
const HEALTHY_MS: u64 = 10_000;

/// Restart decision for a slot without a live task.
pub(super) enum Restart {
    Now,
    At(Timestamp),
    /// The restart policy allows no further task.
    Never {
        failed: bool,
    },
}

/// The end of a task.
pub(super) struct TaskEnd<'a> {
    pub task: &'a Task,
    /// Time of the end by the leader's clock.
    pub at: Timestamp,
    /// True if the task ran its service's current configuration.
    is_current: bool,
    /// False if the task was asked to end, or ended with its machine or lease.
    by_itself: bool,
    /// The leader has asked the task to end, or recorded that it did.
    is_recorded: bool,
}

impl<'a> TaskEnd<'a> {
    /// Returns how a task ended. None if it has not ended, or if its node was removed and its end is unknown.
    /// `has_successor`: the slot has its next task, or this pass requests it, which records the end.
    pub fn of(
        task: &'a Task,
        is_current: bool,
        has_successor: bool,
        now: Timestamp,
    ) -> Option<Self> {
        let is_recorded = task.desired > TaskState::Running;
        let is_shutdown = task.status.state == TaskState::Shutdown;
        let by_itself = match task.status.state {
            TaskState::Complete | TaskState::Failed | TaskState::Rejected => {
                !task.status.interrupted
            }
            // The node says that the task was asked to end, but no leader did. Recording the end hides the difference.
            TaskState::Shutdown => !is_recorded && !has_successor,
            _ => return None,
        };
        let at = if is_recorded || (is_shutdown && !has_successor) {
            task.meta.updated_at
        } else {
            now
        };
        Some(Self {
            task,
            at,
            is_current,
            by_itself,
            is_recorded,
        })
    }

    /// Returns true if the end should be recorded even while the slot's next task has to wait.
    pub fn needs_record(&self) -> bool {
        !self.is_recorded && self.task.status.state != TaskState::Shutdown
    }

    /// Returns true if the end should be recorded together with the slot's next task.
    pub fn is_unrecorded(&self) -> bool {
        !self.is_recorded
    }

    fn is_quick(&self) -> bool {
        self.at.since_ms(self.task.meta.created_at) < HEALTHY_MS
    }

    fn is_rejection(&self) -> bool {
        self.task.status.state == TaskState::Rejected
    }

    /// Returns true if the policy counts this end as a restart attempt before `last`.
    fn is_attempt(&self, policy: &RestartPolicy, last: &Self) -> bool {
        let in_window = |window: u64| last.at.since_ms(self.at) <= window;
        self.task.template_revision == last.task.template_revision
            && self.by_itself
            && !self.is_rejection()
            && policy.window_ms.is_none_or(in_window)
    }
}

/// Decides on the restart after the last end in a slot. `ends` are all that are known, the newest first.
pub(super) fn decide(spec: &ServiceSpec, ends: &[TaskEnd<'_>], now: Timestamp) -> Restart {
    let Some((last, earlier)) = ends.split_first() else {
        return Restart::Now;
    };
    let policy = &spec.template.restart;
    if !last.by_itself || !last.is_current {
        return Restart::Now;
    }
    let failed = last.task.status.state != TaskState::Complete;
    let is_allowed = match policy.condition {
        RestartCondition::None => false,
        RestartCondition::OnFailure => failed,
        RestartCondition::Any => !spec.is_done_by(last.task),
    };
    // The window ends with the last end, not now: exhausted attempts stay exhausted.
    let attempts = || {
        earlier
            .iter()
            .filter(|end| end.is_attempt(policy, last))
            .count()
    };
    let is_exhausted = |max: u32| attempts() >= to_usize(max);
    // A rejected task never ran, so the next one is no restart.
    if !last.is_rejection() && (!is_allowed || policy.max_attempts.is_some_and(is_exhausted)) {
        return Restart::Never { failed };
    }
    let due = last.at.plus_ms(delay_ms(policy, ends));
    // A leader whose clock was ahead recorded an end in the future. How long ago that was is unknown.
    if due <= now || last.at > now {
        Restart::Now
    } else {
        Restart::At(due)
    }
}

fn to_usize(number: u32) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// Returns how many of the newest ends in a row were quick, without being asked for, and of one version.
fn quick_ends(ends: &[TaskEnd<'_>]) -> usize {
    let version = ends.first().map(|end| end.task.template_revision);
    let is_quick = |end: &&TaskEnd<'_>| {
        Some(end.task.template_revision) == version && end.by_itself && end.is_quick()
    };
    ends.iter().take_while(is_quick).take(BACKOFF_STEPS).count()
}

fn delay_ms(policy: &RestartPolicy, ends: &[TaskEnd<'_>]) -> u64 {
    #[cfg(feature = "sabotage")]
    if api::sabotage::has(api::sabotage::Bug::RestartStorm) {
        return 0;
    }
    let backoff = || {
        let doublings = u32::try_from(quick_ends(ends).saturating_sub(1)).unwrap_or(u32::MAX);
        BACKOFF.ms_after(doublings)
    };
    match policy.delay_ms {
        None => backoff(),
        // No limit ends a series of rejections.
        Some(delay) if ends.first().is_some_and(TaskEnd::is_rejection) => delay.max(backoff()),
        Some(delay) => delay,
    }
}

/// Returns the indexes of the ends that the next restart decision needs.
pub(super) fn needed_history(policy: &RestartPolicy, ends: &[TaskEnd<'_>]) -> Vec<usize> {
    let Some(last) = ends.first() else {
        return Vec::new();
    };
    let mut needed = Vec::new();
    if policy.delay_ms.is_none() || last.is_rejection() {
        needed.extend(0..quick_ends(ends));
    }
    if let Some(max) = policy.max_attempts {
        let attempts = ends
            .iter()
            .zip(0..)
            .filter(|(end, _)| end.is_attempt(policy, last));
        needed.extend(
            attempts
                .map(|(_, index)| index)
                .take(to_usize(max).saturating_add(1)),
        );
    }
    needed
}

/// Returns the index of the end that began the slot's last crash loop. Its log usually has the cause, and later ones only
/// the consequences.
pub(super) fn first_failure(ends: &[TaskEnd<'_>]) -> Option<usize> {
    let version = ends.first()?.task.template_revision;
    let mut first = None;
    for (index, end) in ends
        .iter()
        .enumerate()
        .filter(|(_, end)| !end.is_rejection())
    {
        if !end.task.has_exited() || end.task.template_revision != version {
            break;
        }
        first = Some(index);
        if end.at.since_ms(end.task.meta.created_at) >= CRASH_LOOP_MS {
            break;
        }
    }
    first
}
