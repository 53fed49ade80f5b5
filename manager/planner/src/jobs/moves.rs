//! The rules of the steps of moves.

use super::agenda::History;
use super::failure::{Cause, Outcome};
use super::{Due, Next, Rules};
use api::model::{CopyId, CopyState, MoveStep, NodeId, NodeState, Timestamp};
use api::state::{Op, State};
use scheduler::volumes::{moves, observe, put};
use std::collections::BTreeSet;

/// Time without progress after which a move is undone, while its services run. Long enough for a reboot.
const PATIENCE_RUNNING_MS: u64 = 300_000;
/// The same while they are stopped.
pub const PATIENCE_STOPPED_MS: u64 = 10_000;
const RETRY_MS: u64 = 500;

/// A job of a move or a promotion.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// The rounds of a move's step.
    Copy(CopyId, MoveStep),
    /// The deletion of a volume's obsolete copy.
    Discard(String, NodeId, CopyId),
}

impl Rules for Job {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let is_ready = |id| {
            let node = state.nodes().get(&id);
            node.is_some_and(|node| node.status.state == NodeState::Ready)
        };
        let mut jobs = BTreeSet::new();
        for volume in state.volumes().values() {
            let moving = volume.moving().filter(|it| it.step != MoveStep::Stopping);
            jobs.extend(moving.map(|moving| Self::Copy(moving.id, moving.step)));
            // The source stays while the target, which has taken over, is lost.
            let done = volume.last_move.iter().find(|it| it.step == MoveStep::Done);
            let target = done.and_then(|last| volume.copy_on(last.to));
            if target.is_none_or(|copy| copy.state != CopyState::Missing && is_ready(copy.node)) {
                let copies = volume.copies.iter().filter(|copy| is_ready(copy.node));
                let obsolete = copies.filter(|copy| copy.state == CopyState::Obsolete);
                let name = || volume.name.clone();
                jobs.extend(obsolete.filter_map(|it| Some(Self::Discard(name(), it.node, it.id?))));
            }
        }
        Due::new(jobs)
    }

    fn after(&self, outcome: &Outcome, history: &mut History, now_ms: u64) -> Next {
        let Err(failure) = outcome else {
            return Next::Done;
        };
        let patience_ms = match self {
            Self::Discard(..) => return Next::Repeat(RETRY_MS * 10),
            Self::Copy(_, MoveStep::Copying) => {
                if failure.has_progressed {
                    history.forgive();
                }
                PATIENCE_RUNNING_MS
            }
            Self::Copy(..) => PATIENCE_STOPPED_MS,
        };
        let is_hopeless = matches!(failure.cause, Cause::Refused | Cause::Gone);
        match is_hopeless || history.fail(now_ms) > patience_ms {
            true => Next::Undo,
            false => Next::Repeat(RETRY_MS),
        }
    }

    fn undo(&self, state: &State, reason: &str) -> Vec<Op> {
        match self {
            Self::Copy(id, _) => enter(state, *id, MoveStep::Undone, reason),
            Self::Discard(..) => Vec::new(),
        }
    }
}

impl Job {
    /// Returns the transaction that follows the job's work on the nodes.
    #[must_use]
    pub fn complete(&self, state: &State) -> Vec<Op> {
        match self {
            Self::Copy(id, MoveStep::Copying) => enter(state, *id, MoveStep::Stopping, ""),
            // The target's report completes the move.
            Self::Copy(..) => Vec::new(),
            Self::Discard(name, _, id) => {
                let volume = state.volumes().get(name.as_str());
                Vec::from_iter(volume.map(|volume| {
                    let mut volume = (**volume).clone();
                    (volume.copies)
                        .retain(|it| (it.id, it.state) != (Some(*id), CopyState::Obsolete));
                    put(volume)
                }))
            }
        }
    }
}

fn enter(state: &State, id: CopyId, step: MoveStep, message: &str) -> Vec<Op> {
    let volumes = moves::enter(&observe(state), id, step, message);
    volumes.into_iter().map(put).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::failure::Cause::{Gone, NoRoom, Other, Refused};
    use crate::jobs::failure::Failure;
    use api::model::MoveStep::{Copying, Finishing};

    #[test]
    fn a_move_is_given_up_after_a_refusal_or_after_its_patience_without_progress() {
        // The step, the second failure with its progress and the time since the first one, and whether that undoes the move.
        for (step, cause, has_progressed, after_ms, is_undone) in [
            (Copying, Other, false, 300_000, false),
            (Copying, Other, false, 300_001, true),
            (Copying, NoRoom, false, 300_001, true),
            (Copying, Other, true, 900_000, false),
            (Copying, Refused, true, 0, true),
            (Copying, Gone, false, 0, true),
            (Finishing, Other, false, 10_000, false),
            (Finishing, Other, true, 10_001, true),
        ] {
            let (job, history) = (Job::Copy(CopyId(1), step), &mut History::default());
            let first = job.after(&Err(Failure::new(Other, "")), history, 7);
            assert_eq!(first, Next::Repeat(RETRY_MS));
            let second = Failure {
                has_progressed,
                ..Failure::new(cause, "")
            };
            let next = job.after(&Err(second), history, 7 + after_ms);
            assert_eq!(
                next == Next::Undo,
                is_undone,
                "{step:?} {cause:?} {after_ms}"
            );
        }
    }

    #[test]
    fn the_deletion_of_a_copy_is_never_given_up() {
        let job = Job::Discard("data".into(), NodeId(1), CopyId(1));
        let next = job.after(&Err(Failure::new(Refused, "")), &mut History::default(), 0);
        assert_eq!(next, Next::Repeat(5_000));
    }
}
