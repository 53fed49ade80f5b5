//! Counts, for each page, the real requests in a row that fail although the page worked before the update.

use api::model::{FailedRequests, Timestamp};
use api::proto::RouteRequest;
use api::state::State;
use api::text::{inert, printable_within};
use scheduler::judge::report::are_decisive;
use std::collections::{BTreeMap, BTreeSet};

/// Longest host name and path in a report.
const PAGE_CHARS_MAX: usize = 100;

/// The address of a request. Another query is another page, since anyone can send one that always fails.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Page {
    method: String,
    host: String,
    path: String,
    query_digest: u64,
}

impl Page {
    fn of(request: &RouteRequest) -> Self {
        Self {
            method: request.method.clone(),
            host: request.host.clone(),
            path: request.path.clone(),
            query_digest: request.query_digest,
        }
    }
}

/// Failed requests in a row.
#[derive(Debug, Clone)]
struct Streak {
    /// Time of the first one, by the clock of its node.
    first_at: Timestamp,
    failed: FailedRequests,
}

/// The real requests of one update. The first reading bounds its size: no other page is remembered.
#[derive(Debug, Clone, Default)]
pub(super) struct Visitors {
    /// Pages whose last request before the update has worked. `None` before the first reading.
    worked: Option<BTreeSet<Page>>,
    streaks: BTreeMap<Page, Streak>,
    /// Time since which the new version has started, so that errors count.
    counting_since: Option<Timestamp>,
}

impl Visitors {
    pub(super) fn set_counting(&mut self, is_counting: bool, now: Timestamp) {
        if is_counting {
            self.counting_since.get_or_insert(now);
        } else {
            self.counting_since = None;
            self.streaks.clear();
        }
    }

    /// Notes further requests. `started_at` is the start of the update.
    pub(super) fn note(
        &mut self,
        state: &State,
        started_at: Timestamp,
        mut requests: Vec<RouteRequest>,
        now: Timestamp,
    ) {
        requests.retain(|request| is_about_service(state, request));
        requests.sort_by_key(|request| request.at);
        if self.worked.is_none() {
            self.worked = Some(pages_that_worked(&requests, started_at));
            return;
        }
        let Some(since) = self.counting_since else {
            return;
        };
        // A request that has waited for the start says nothing about the new version.
        let counted_us = now.since_ms(since).saturating_mul(1_000);
        for request in &requests {
            if request.duration_us < counted_us && !is_of_earlier_task(state, request) {
                self.count(request, now);
            }
        }
    }

    fn count(&mut self, request: &RouteRequest, now: Timestamp) {
        let page = Page::of(request);
        if !self.worked.iter().any(|worked| worked.contains(&page)) {
            return;
        }
        // A program answers with 503 during maintenance.
        if request.status < 500 || request.status == 503 {
            self.streaks.remove(&page);
            return;
        }
        let at = Timestamp(request.at);
        let address = format!("{}{}", request.host, request.path);
        let streak = self.streaks.entry(page).or_insert_with(|| Streak {
            first_at: at,
            failed: FailedRequests {
                service: request.service.clone(),
                method: inert(&printable_within(&request.method, PAGE_CHARS_MAX)),
                page: inert(&printable_within(&address, PAGE_CHARS_MAX)),
                ..FailedRequests::default()
            },
        });
        streak.failed.status = u16::try_from(request.status).unwrap_or(u16::MAX);
        streak.failed.count = streak.failed.count.saturating_add(1);
        streak.failed.span_ms = at.since_ms(streak.first_at);
        streak.failed.last_at = now;
    }

    /// Returns the streak that is most likely to fail the update.
    pub(super) fn worst(&self) -> Option<FailedRequests> {
        self.streaks
            .values()
            .map(|streak| &streak.failed)
            .max_by_key(|failed| (are_decisive(failed), failed.last_at, failed.count))
            .cloned()
    }
}

/// Returns the pages whose last request before `started_at` got a status below 400. `requests` has the oldest first.
fn pages_that_worked(requests: &[RouteRequest], started_at: Timestamp) -> BTreeSet<Page> {
    let mut worked = BTreeSet::new();
    for request in requests.iter().filter(|request| request.at < started_at.0) {
        if request.status < 400 {
            worked.insert(Page::of(request));
        } else {
            worked.remove(&Page::of(request));
        }
    }
    worked
}

/// Returns false for a request that the proxy has answered by itself, or that its client has given up.
fn is_about_service(state: &State, request: &RouteRequest) -> bool {
    if !request.task.is_empty() {
        return request.error.is_empty() || request.status >= 500;
    }
    // A request ends before any task if the service that checks logins fails.
    let mut routes = state
        .service_by_name(&request.service)
        .into_iter()
        .flat_map(|service| &service.spec.routes);
    request.status >= 500
        && routes.any(|route| route.forward_auth.is_some() && route.url() == request.route)
}

/// Returns true if a replica has answered that the update has not replaced yet.
fn is_of_earlier_task(state: &State, request: &RouteRequest) -> bool {
    let Some(service) = state.service_by_name(&request.service) else {
        return true;
    };
    let mut current = state
        .tasks_of_service(service.id)
        .filter(|task| state.is_current(service, task));
    !request.task.is_empty() && !current.any(|task| task.id.to_string() == request.task)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, running, service, state_of};
    use api::model::TaskId;
    use api::state::Op;

    /// Reads requests such as `/a=500` or `POST:/a?1=200`, which are a second apart.
    fn requests(words: &str, first_second: i64) -> Vec<RouteRequest> {
        let mut requests = Vec::new();
        for (word, second) in words.split_whitespace().zip(first_second..) {
            let (address, status) = word.split_once('=').unwrap();
            let (method, address) = address.split_once(':').unwrap_or(("GET", address));
            let (path, query) = address.split_once('?').unwrap_or((address, "0"));
            requests.push(RouteRequest {
                at: second * 1_000,
                service: "web".into(),
                task: TaskId(1).to_string(),
                method: method.into(),
                path: path.into(),
                query_digest: query.parse().unwrap(),
                status: status.parse().unwrap(),
                ..RouteRequest::default()
            });
        }
        requests
    }

    fn outcome(before: &str, after: &str) -> &'static str {
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(node(1, "a"))),
            Op::CreateService(Box::new(service(1, "web"))),
        ]);
        running(&mut state, 1, 1, 1, 1);
        let started_at = Timestamp(100_000);

        let mut visitors = Visitors::default();
        visitors.note(&state, started_at, requests(before, 0), started_at);
        visitors.set_counting(true, started_at);
        visitors.note(&state, started_at, requests(after, 101), Timestamp(200_000));
        match visitors.worst() {
            None => "passes",
            Some(failed) if are_decisive(&failed) => "fails",
            Some(_) => "warns",
        }
    }

    #[test]
    fn only_a_page_that_worked_and_keeps_failing_fails_an_update() {
        for (before, after, expected) in [
            ("/a=200", "/a=500 /a=502 /a=500", "fails"),
            ("/a=302", "/a=500 /a=500 /a=500", "fails"),
            ("/a=200", "/a=500 /a=500", "warns"),
            ("/a=200", "/a=500 /a=500 /a=200 /a=500", "warns"),
            ("/a=200", "/a=503 /a=503 /a=503", "passes"),
            // Other pages neither hide a failure nor add to it.
            (
                "/a=200 /b=200",
                "/a=500 /b=200 /b=200 /a=500 /b=200 /b=200 /a=500 /b=200",
                "fails",
            ),
            ("/a=200 /b=200 /c=200", "/a=500 /b=500 /c=500", "warns"),
            // Anyone can ask for a page that always fails.
            ("/a=200", "/a?7=500 /a?7=500 /a?7=500", "passes"),
            ("/a=200 /x=404", "/x=500 /x=500 /x=500", "passes"),
            ("", "/a=500 /a=500 /a=500", "passes"),
            // Only the last answer before the update counts.
            ("/a=200 /a=500", "/a=500 /a=500 /a=500", "passes"),
            ("/a=500 /a=200", "/a=500 /a=500 /a=500", "fails"),
            (
                "POST:/a=200",
                "POST:/a=500 POST:/a=500 POST:/a=500",
                "warns",
            ),
        ] {
            assert_eq!(outcome(before, after), expected, "{before}, then {after}");
        }
    }
}
