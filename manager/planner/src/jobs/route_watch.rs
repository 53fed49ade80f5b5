//! Fails an update if real requests fail that worked before. A release that can return has its own watch: [`crate::release::watch`].

use super::agenda::History;
use super::failure::Outcome;
use super::{Due, Next, Rules};
use api::model::{FailureAction, Service, ServiceId, Timestamp, UpdateState};
use api::proto::RouteRequest;
use api::state::State;
use api::text::{inert, printable_within};
use std::collections::{BTreeMap, BTreeSet};

/// Number of the latest requests that are kept, of the new tasks and of the earlier ones.
pub const REQUESTS_MAX: usize = 500;
/// Fewest failures that fail an update, and the shortest time over which they have to occur.
const FAILURES_MIN: usize = 3;
const SPAN_MIN_MS: i64 = 2_000;
/// Number of the latest earlier requests that show whether the working version has just begun to fail.
const LATEST: usize = 8;

/// The update of a service to this revision.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job(pub ServiceId, pub u64);

pub fn is_watched(service: &Service) -> bool {
    service.proven.is_some()
        && !service.is_stopped()
        && !service.spec.routes.is_empty()
        && service.spec.update.failure_action != FailureAction::Continue
        && service
            .update
            .as_ref()
            .is_some_and(|it| it.state == UpdateState::Updating)
}

fn is_watched_with_stack(state: &State, service: &Service) -> bool {
    state
        .revertible_release(service)
        .is_some_and(|release| release.watch.awaits_site)
}

impl Rules for Job {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let watched = state
            .routed_services()
            .filter(|service| is_watched(service) && !is_watched_with_stack(state, service));
        Due::new(watched.map(|it| Self(it.id, it.template_revision)))
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(1_000)
    }
}

/// The responses of a service's tasks, the oldest first.
#[derive(Clone, Default)]
pub struct Seen {
    /// Responses of the last revision that worked.
    earlier: Vec<RouteRequest>,
    new: Vec<RouteRequest>,
}

/// Appends a request, and keeps only the latest ones.
fn push(list: &mut Vec<RouteRequest>, request: RouteRequest) {
    list.push(request);
    list.drain(..list.len().saturating_sub(REQUESTS_MAX));
}

impl Seen {
    pub fn add_earlier(&mut self, request: RouteRequest) {
        push(&mut self.earlier, request);
    }

    pub fn add_new(&mut self, request: RouteRequest) {
        push(&mut self.new, request);
    }

    pub fn forget_new(&mut self) {
        self.new.clear();
    }

    pub fn add(&mut self, state: &State, service: &Service, mut requests: Vec<RouteRequest>) {
        let (mut current, mut proven) = (BTreeSet::new(), BTreeSet::new());
        let worked = service.previous.as_ref().map(|spec| &spec.template);
        // The proxies also have records of releases that have failed, perhaps with the same template.
        for task in state.tasks_of_service(service.id) {
            let is_left_over =
                task.status.state.is_ended() && task.template_revision != service.template_revision;
            if state.is_current(service, task) && !is_left_over {
                current.insert(task.id.to_string());
            } else if state.template(task).map(|it| &**it) == worked {
                proven.insert(task.id.to_string());
            }
        }
        // The proxy's own errors, such as those during a start, say nothing about the new version.
        requests.retain(|it| {
            it.error.is_empty() && (current.contains(&it.task) || proven.contains(&it.task))
        });
        requests.sort_by_key(|it| it.at);
        for request in requests {
            if current.contains(&request.task) {
                self.add_new(request);
            } else {
                self.add_earlier(request);
            }
        }
        // Nor do errors while another service of the stack, such as the database, is being replaced.
        let is_away = |other: &Service| {
            let mut tasks = state.tasks_of_service(other.id);
            other.id != service.id && other.proven.is_some() && !tasks.any(|it| state.is_ready(it))
        };
        if service
            .spec
            .stack
            .iter()
            .flat_map(|it| state.services_of_stack(it))
            .any(|it| is_away(it))
        {
            self.new.clear();
        }
    }

    /// Returns the predicate of a sentence about the failure, if at least half of the requests fail that the earlier tasks rarely failed.
    pub fn verdict(&self) -> Option<String> {
        // A program answers with 503 while it starts, or during maintenance.
        let fails = |it: &RouteRequest| it.status >= 500 && it.status != 503;
        let page = |it: &RouteRequest| (it.method.clone(), it.host.clone(), it.path.clone());
        let mut pages = BTreeMap::<_, Vec<u32>>::new();
        for it in &self.earlier {
            pages.entry(page(it)).or_default().push(it.status);
        }
        // Anyone can ask for a page that always fails.
        pages.retain(|_, statuses| statuses.iter().any(|status| *status < 500));
        // The earlier tasks may have just begun to fail too.
        let latest = self
            .earlier
            .iter()
            .rev()
            .filter(|it| pages.contains_key(&page(it)));
        if fails_often(&Vec::from_iter(latest.take(LATEST).map(|it| it.status))) {
            return None;
        }
        pages.retain(|_, statuses| !fails_often(statuses));
        let known = Vec::from_iter(self.new.iter().filter(|it| pages.contains_key(&page(it))));
        let failed = Vec::from_iter(known.iter().filter(|it| fails(it)));
        let (first, last) = (failed.first()?, failed.last()?);
        let is_failure = failed.len() >= FAILURES_MIN
            && 2 * failed.len() >= known.len()
            && last.at.saturating_sub(first.at) >= SPAN_MIN_MS;
        is_failure.then(|| {
            let page = inert(&printable_within(
                &format!("{} {}{}", last.method, last.host, last.path),
                100,
            ));
            format!(
                "failed {} of {} requests that worked before, such as {page:?} with status {}",
                failed.len(),
                known.len(),
                last.status
            )
        })
    }
}

/// Returns true if more than one of these responses is an error, and at least a quarter.
fn fails_often(statuses: &[u32]) -> bool {
    let errors = statuses.iter().filter(|status| **status >= 500).count();
    errors > 1 && 4 * errors >= statuses.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_responses_of_failed_releases_are_ignored() {
        use crate::testing::{apply, node, running, service, state_of};
        use api::model::{TaskId, TaskState, TaskStatus};
        use api::state::Op;

        let mut web = service(1, "web");
        let worked = web.spec.clone();
        let mut state = state_of(vec![
            Op::CreateNode(Box::new(node(1, "a"))),
            Op::CreateService(Box::new(web.clone())),
        ]);
        let mut requests = Vec::new();
        for (id, image) in (1..).zip(["busybox", "bad", "worse", "bad"]) {
            web.spec.template.container.image = image.into();
            let update = Op::UpdateService {
                id: web.id,
                spec: Box::new(web.spec.clone()),
                vips: BTreeMap::new(),
                at_revision: state.services()[&web.id].meta.revision,
                update: None,
            };
            apply(&mut state, vec![update]);
            web = (*state.services()[&web.id]).clone();
            running(&mut state, id, 1, u32::try_from(id).unwrap(), 1);
            let status = TaskStatus {
                state: TaskState::Failed,
                ..TaskStatus::default()
            };
            apply(
                &mut state,
                vec![Op::SetTaskStatus {
                    id: TaskId(id),
                    status,
                }],
            );
            requests.push(RouteRequest {
                task: TaskId(id).to_string(),
                path: id.to_string(),
                ..RouteRequest::default()
            });
        }
        web.previous = Some(Box::new(worked));
        let mut seen = Seen::default();
        seen.add(&state, &web, requests.clone());
        assert_eq!(
            (&seen.earlier[..], &seen.new[..]),
            (&requests[..1], &requests[3..])
        );
    }

    #[test]
    fn only_pages_that_worked_and_keep_failing_fail_an_update() {
        // A word is a request, such as `a500`. They are a second apart.
        let requests = |words: &str| {
            let words = words.split_whitespace().zip(0..);
            Vec::from_iter(words.map(|(word, second)| RouteRequest {
                at: second * 1_000,
                path: word[..1].into(),
                status: word[1..].parse().unwrap(),
                ..RouteRequest::default()
            }))
        };
        for (earlier, new, fails) in [
            ("a200 b404", "a500 b500 a200 a502", true),
            ("a200", "a500 a500", false),
            ("a200", "a500 a500 a500 a200 a200 a200 a200", false),
            ("a200", "a503 a503 a503 a503", false),
            // Anyone can ask for a page that fails.
            (
                "a200 x500 a200",
                "x500 x500 x500 y500 y500 y500 a200",
                false,
            ),
            ("a200 x500 x500", "a500 a500 a500", true),
            // One error exempts nothing, even if it is the latest response.
            ("a200 a500", "a500 a500 a500", true),
            (
                "a500 a500 a200 a200 a200 a200 a200 a200 a200",
                "a500 a500 a500",
                true,
            ),
            (
                "a500 a500 a200 b200 b200 b200 b200 b200 b200 b200",
                "a500 a500 a500",
                false,
            ),
            ("a200 b200 b500 b500", "a500 a500 a500", false),
            ("", "a500 a500 a500", false),
        ] {
            let seen = Seen {
                earlier: requests(earlier),
                new: requests(new),
            };
            assert_eq!(seen.verdict().is_some(), fails, "{earlier}, then {new}");
        }
    }
}
