//! Compares the real requests to a stack before and after a release.

use super::{DATABASE_PATIENCE_MS, Streak, services};
use crate::jobs::route_watch::Seen;
use api::model::{Release, ReleaseResult, Timestamp};
use api::proto::RouteRequest;
use api::state::State;
use scheduler::releases::Fault;
use std::collections::BTreeMap;

/// Time without a further series of errors after which a restarted database has recovered.
const RECOVERY_MS: u64 = 6_000;

#[derive(Clone, Default)]
pub(super) struct Visitors {
    /// Responses by the service that has the route.
    seen: BTreeMap<String, Seen>,
    /// The changed services listen again, so errors are the new version's.
    counting: Streak,
    /// Requests from before the release come only with the first reading.
    has_read: bool,
    /// Series of errors follow each other after the restart of a database.
    failing: Streak,
    last_series_at: Option<Timestamp>,
}

impl Visitors {
    pub(super) fn set_counting(&mut self, is_counting: bool, now: Timestamp) {
        self.counting.note(is_counting, now);
        if !is_counting {
            self.seen.values_mut().for_each(Seen::forget_new);
        }
    }

    /// Returns true while recent errors may still fail the release.
    pub(super) fn is_suspicious(&self, now: Timestamp) -> bool {
        self.last_series_at
            .is_some_and(|at| now.since_ms(at.or_long_ago(now)) < RECOVERY_MS)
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
        requests.retain(|request| is_about_stack(release, request));
        requests.sort_by_key(|request| request.at);
        for request in requests {
            let seen = self.seen.entry(request.service.clone()).or_default();
            if !self.has_read {
                if is_of_working_version(state, release, &request) {
                    seen.add_earlier(request);
                }
            } else if request.duration_us < counted_us
                && (request.task.is_empty() || is_of_current_task(state, &request))
            {
                seen.add_new(request);
            }
        }
        self.has_read = true;
        let failing_ms = self.failing.note(self.is_suspicious(now), now);
        let fault = self.seen.iter().find_map(|(service, seen)| {
            let reason = format!("the new version {}", seen.verdict()?);
            Some(Fault::new(services::culprit(release, service), reason))
        })?;
        if services::restarts_database(release) && failing_ms < DATABASE_PATIENCE_MS {
            self.last_series_at = Some(now);
            self.seen.values_mut().for_each(Seen::forget_new);
            return None;
        }
        Some(fault)
    }
}

/// Returns false for a request that the proxy has answered by itself, or that its client has given up.
fn is_about_stack(release: &Release, request: &RouteRequest) -> bool {
    if !request.task.is_empty() {
        return request.error.is_empty() || request.status >= 500;
    }
    // A request ends before any task if the service that checks logins fails.
    let mut routes = release
        .service(&request.service)
        .into_iter()
        .flat_map(|spec| &spec.routes);
    request.status >= 500
        && routes.any(|route| route.forward_auth.is_some() && route.url() == request.route)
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
