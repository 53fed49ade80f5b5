//! Probes the site during an update, and reads its real requests. [`planner::watch`] decides when, and what is stored.

use super::Work;
use crate::leader::Leader;
use crate::leader::site::{RequestLog, measure};
use api::model::{RecordContent, RecordKind, Release};
use api::proto::RouteRequest;
use api::state::{Event, State};
use planner::jobs::agenda::History;
use planner::jobs::failure::Outcome;
use planner::watch::{Job, Watcher, is_watched};
use std::collections::BTreeMap;
use std::time::Duration;

/// Pause between two readings of the state.
const TICK: Duration = Duration::from_millis(50);
/// The same for a release that has failed, and may wait for days.
const FAILED_TICK: Duration = Duration::from_secs(1);

/// The positions in the proxies' logs, by service.
type Logs = BTreeMap<String, RequestLog>;

impl Work for Job {
    fn matters(event: &Event, is_used: bool) -> bool {
        match event {
            Event::Record(key, _, new) if key.kind == RecordKind::Release => {
                let release = new.as_ref().and_then(|record| Release::of(&record.body));
                is_used || release.is_some_and(is_watched)
            }
            Event::Record(key, ..) => key.kind == RecordKind::UpdateWatch,
            Event::Level(..) => true,
            _ => false,
        }
    }

    async fn perform(&self, leader: &Leader, first: State, _: History) -> Outcome {
        let mut watcher = Watcher::default();
        let mut logs = Logs::new();
        if let Some(watched) = self.watched(&first, rpc::now()) {
            let services = watched.visited_services();
            let earlier = read_requests(leader, &first, &services, &mut logs).await;
            watcher.note_requests(&watched, earlier);
        }
        drop(first);

        loop {
            let state = leader.local.handle.read(State::clone);
            let Some(watched) = self.watched(&state, rpc::now()) else {
                return Ok(());
            };
            let Some(probes) = watcher.begin_round(&watched) else {
                let pause = if watched.has_failed() {
                    FAILED_TICK
                } else {
                    TICK
                };
                tokio::time::sleep(pause).await;
                continue;
            };
            let measured = measure(leader, &state, probes).await;
            let services = watched.visited_services();
            let requests = read_requests(leader, &state, &services, &mut logs).await;

            // A probe may have taken many seconds.
            let state = leader.local.handle.read(State::clone);
            let Some(watched) = self.watched(&state, rpc::now()) else {
                return Ok(());
            };
            watcher.note_requests(&watched, requests);
            if let Some(report) = watcher.end_round(watched, measured) {
                let store = |state: &State, now| self.store(state, report.clone(), now);
                // The watcher has the requests from before the update, so it must outlast a failed write.
                if let Err(error) = leader.commit(store).await {
                    tracing::info!("the report of an update's probes was not stored: {error}");
                }
            }
            tokio::time::sleep(TICK).await;
        }
    }
}

async fn read_requests(
    leader: &Leader,
    state: &State,
    services: &[&str],
    logs: &mut Logs,
) -> Vec<RouteRequest> {
    let mut requests = Vec::new();
    for service in services {
        let log = logs.entry((*service).to_owned()).or_default();
        requests.extend(log.read(leader, state, service).await);
    }
    requests
}
