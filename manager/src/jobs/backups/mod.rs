//! Scheduled backups of volumes. The state has their failures, and `scheduler::volumes::backups` says when they are repeated.

mod backup;

pub(crate) use backup::run;

use super::{Work, brings_policies};
use crate::leader::Leader;
use api::state::{Event, State};
use planner::backup::Backup;
use planner::jobs::agenda::History;
use planner::jobs::backups::{Job, SETTLE_MS};
use planner::jobs::failure::{Failure, Outcome};
use scheduler::volumes::{backups, observe, put};

impl Work for Job {
    const SETTLE_MS: u64 = SETTLE_MS;

    fn matters(event: &Event, is_used: bool) -> bool {
        match event {
            Event::Stack(..) => is_used || brings_policies(event),
            Event::Volume(..) | Event::Node(..) | Event::Service(..) => is_used,
            Event::Repository(..) | Event::Level(..) => is_used,
            // The first backup waits for its services.
            Event::Task(_, old, Some(new)) => {
                is_used && new.is_ready() && !old.as_ref().is_some_and(|it| it.is_ready())
            }
            _ => false,
        }
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let (volume, node) = (self.0.as_str(), self.1);
        let mut runs = backups::due(&state, &observe(&state), rpc::now()).runs;
        let run = (runs.remove(&(self.0.clone(), node))).ok_or_else(Failure::outdated)?;
        let backup = Backup::scheduled(&state, (volume, node), &run);
        drop(state);
        let Err(status) = async { backup::run(backup?, leader, None, drop).await }.await else {
            return Ok(());
        };
        let reason = rpc::messages::of_status(&status).printable(1_000);
        tracing::warn!(
            volume,
            reason = reason.as_str(),
            "a scheduled backup has failed"
        );
        let note = |state: &State, now| {
            let noted = backups::note_failure(state, &observe(state), (&run, node), &reason, now);
            noted.into_iter().map(put).collect()
        };
        Ok(leader.commit(note).await?)
    }
}
