//! Compares the real requests to a stack before and after a release.

use super::{Streak, services};
use crate::jobs::route_watch::Seen;
use api::model::{Release, ReleaseResult, Timestamp};
use api::proto::RouteRequest;
use api::state::State;
use scheduler::releases::Fault;
use std::collections::BTreeMap;

#[derive(Clone, Default)]
pub(super) struct Visitors {
    /// Responses by the service that has the route.
    seen: BTreeMap<String, Seen>,
    /// The changed services listen again, so errors are the new version's.
    counting: Streak,
    /// Requests from before the release come only with the first reading.
    has_read: bool,
}

impl Visitors {
    pub(super) fn set_counting(&mut self, is_counting: bool, now: Timestamp) {
        self.counting.note(is_counting, now);
        if !is_counting {
            self.seen.values_mut().for_each(Seen::forget_new);
        }
    }

    /// Notes further requests, and returns the failure that they show.
    pub(super) fn note(
        &mut self,
        state: &State,
        release: &Release,
        mut requests: Vec<RouteRequest>,
        now: Timestamp,
    ) -> Option<Fault> {
        let counted_us = self
            .counting
            .0
            .map_or(0, |since| 1_000 * now.since_ms(since));
        // Without a task, the proxy has answered by itself.
        requests.retain(|request| {
            !request.task.is_empty() && (request.error.is_empty() || request.status >= 500)
        });
        requests.sort_by_key(|request| request.at);
        for request in requests {
            let seen = self.seen.entry(request.service.clone()).or_default();
            if !self.has_read {
                if is_of_working_version(state, release, &request) {
                    seen.add_earlier(request);
                }
            } else if request.duration_us < counted_us && is_of_current_task(state, &request) {
                seen.add_new(request);
            }
        }
        self.has_read = true;
        self.seen.iter().find_map(|(service, seen)| {
            let reason = format!("the new version {}", seen.verdict()?);
            Some(Fault::new(services::culprit(release, service), reason))
        })
    }
}

/// Returns false for a request during this release, or during an earlier one that has failed.
fn is_of_working_version(state: &State, release: &Release, request: &RouteRequest) -> bool {
    let at = Timestamp(request.at);
    let then = state
        .releases(&release.stack)
        .find(|stored| stored.content.is_applied() && stored.meta.created_at <= at);
    then.is_none_or(|stored| match stored.content.result {
        ReleaseResult::Succeeded | ReleaseResult::Replaced => true,
        ReleaseResult::Failed => at > stored.meta.updated_at,
        ReleaseResult::Deploying => false,
    })
}

fn is_of_current_task(state: &State, request: &RouteRequest) -> bool {
    state
        .service_by_name(&request.service)
        .is_some_and(|service| {
            let mut tasks = state.tasks_of_service(service.id);
            tasks.any(|task| task.id.to_string() == request.task && state.is_current(service, task))
        })
}
