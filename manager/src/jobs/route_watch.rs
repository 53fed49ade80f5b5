//! Watches the real requests of a service during its update, and fails the update if pages fail that worked before.

use super::Work;
use crate::leader::Leader;
use crate::leader::site::RequestLog;
use api::state::{Event, State};
use planner::jobs::agenda::History;
use planner::jobs::failure::Outcome;
use planner::jobs::route_watch::{Job, Seen, is_watched};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);

impl Work for Job {
    fn matters(event: &Event, _: bool) -> bool {
        matches!(event, Event::Service(_, old, new) if old.iter().chain(new).any(|it| is_watched(it)))
    }

    async fn perform(&self, leader: &Leader, _: State, _: History) -> Outcome {
        let mut log = RequestLog::default();
        let mut seen = Seen::default();
        let reason = loop {
            let state = leader.local.handle.read(State::clone);
            let Some(service) = state.services().get(&self.0) else {
                return Ok(());
            };
            let requests = log.read(leader, &state, &service.spec.name).await;
            seen.add(&state, service, requests);
            if let Some(reason) = seen.verdict() {
                break format!("its new tasks {reason}");
            }
            drop(state);
            tokio::time::sleep(INTERVAL).await;
        };
        let fail = |state: &State, now| {
            let service = state
                .services()
                .get(&self.0)
                .filter(|it| it.template_revision == self.1);
            Vec::from_iter(service.and_then(|it| scheduler::fail_update(state, it, &reason, now)))
        };
        Ok(leader.commit(fail).await?)
    }
}
