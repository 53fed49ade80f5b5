//! Probes the site of a release, and reads its real requests. [`planner::release::watch`] judges the results.

use super::Work;
use crate::leader::Leader;
use crate::leader::site::{RequestLog, measure};
use api::model::{RecordContent, RecordKind, Release, ReleaseResult};
use api::proto::RouteRequest;
use api::state::{Event, State};
use planner::jobs::agenda::History;
use planner::jobs::failure::Outcome;
use planner::release::watch::{Job, Watcher, is_watched};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Pause between two looks at the release's services, and the same for a release that only waits for a node.
const TICK: Duration = Duration::from_millis(100);
const IDLE_TICK: Duration = Duration::from_secs(2);
/// Pause between two readings of the proxies' logs.
const READ_INTERVAL: Duration = Duration::from_millis(500);

impl Work for Job {
    fn matters(event: &Event, is_used: bool) -> bool {
        let Event::Record(key, _, new) = event else {
            return false;
        };
        let release = new.as_ref().and_then(|record| Release::of(&record.body));
        key.kind == RecordKind::Release && (is_used || release.is_some_and(is_watched))
    }

    async fn perform(&self, leader: &Leader, _: State, _: History) -> Outcome {
        let mut watcher = Watcher::default();
        let mut logs = BTreeMap::new();
        let mut next_read = Instant::now();
        let result = loop {
            let state = leader.local.handle.read(State::clone);
            let Some(release) = self.release(&state) else {
                return Ok(());
            };
            let mut measured = None;
            if watcher.is_probe_due(&state, release, rpc::now()) {
                measured = Some(
                    measure(
                        leader,
                        &state,
                        &release.stack,
                        watcher.patient_checks(release),
                    )
                    .await,
                );
            }
            // The requests come first, because the probes decide only whether later ones count.
            let is_deploying = release.result == ReleaseResult::Deploying;
            if is_deploying && (measured.is_some() || Instant::now() >= next_read) {
                next_read = Instant::now() + READ_INTERVAL;
                let requests = read_requests(leader, &state, release, &mut logs).await;
                if let Some(failure) = watcher.note_requests(&state, release, requests, rpc::now())
                {
                    break failure;
                }
            }
            if let Some(measured) = measured
                && let Some(result) = watcher.note_probes(&state, release, &measured, rpc::now())
            {
                break result;
            }
            tokio::time::sleep(if is_deploying || release.is_returning() {
                TICK
            } else {
                IDLE_TICK
            })
            .await;
        };
        Ok(leader
            .commit(|state, now| self.complete(state, result.clone(), now))
            .await?)
    }
}

async fn read_requests(
    leader: &Leader,
    state: &State,
    release: &Release,
    logs: &mut BTreeMap<String, RequestLog>,
) -> Vec<RouteRequest> {
    let mut requests = Vec::new();
    for spec in release
        .services
        .iter()
        .filter(|spec| !spec.routes.is_empty())
    {
        let log = logs.entry(spec.name.clone()).or_default();
        requests.extend(log.read(leader, state, &spec.name).await);
    }
    requests
}
