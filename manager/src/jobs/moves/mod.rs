//! The steps of moves that need the nodes: the rounds of copying, and the deletion of the copy that is left.

mod catch_up;
mod discard;
mod transfer;

use super::Work;
use crate::leader::Leader;
use api::state::{Event, State};
use planner::jobs::agenda::History;
use planner::jobs::failure::Outcome;
use planner::jobs::moves::Job;

impl Work for Job {
    fn matters(event: &Event, _: bool) -> bool {
        matches!(event, Event::Volume(..) | Event::Node(..))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        match self {
            Self::Copy(id, step) => {
                let before = leader.moves.of(*id).bytes;
                let copied = transfer::run(leader, state, *id, *step).await;
                copied.map_err(|mut failure| {
                    leader.moves.update(*id, |progress| {
                        progress.trouble = failure.text.to_string();
                        failure.has_progressed = progress.bytes != before;
                    });
                    failure
                })?;
            }
            Self::Discard(volume, node, id) => {
                drop(state);
                let discarded = discard::run(leader, volume, *node, *id).await;
                discarded.inspect_err(|failure| {
                    let reason = &failure.text;
                    tracing::warn!(
                        volume,
                        reason = reason.as_str(),
                        "can't delete the copy that a move has left"
                    );
                })?;
            }
        }
        let completed = leader.commit(|state, _| self.complete(state)).await;
        completed.map_err(planner::jobs::failure::Failure::passing)
    }
}
