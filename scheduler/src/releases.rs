//! Decides the result of each stack's newest release, and removes the services that have waited for it.
//!
//! ```text
//! deploying ─┬─ all services have worked ────────────────────────────────► succeeded
//!            ├─ an update is paused, or tasks don't start ──► failed ──────┘
//!            └─ the stack is changed again ─────────────────► replaced
//! ```

use crate::orchestrate::reason;
use api::findings::has_no_node;
use api::model::{
    NodeState, RELEASE_PATIENCE_MS, Release, ReleaseResult, RestartCondition, RouteFailure,
    Service, ServiceSpec, Task, TaskState, Timestamp,
};
use api::state::{Op, State};

/// State of one service of a release. The greatest decides.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Works,
    /// It may work from this time on, or at an unknown one.
    Starts(Option<Timestamp>),
    Changed,
    Fails(String),
}

/// Returns the changes of results, and the time at which the next one may be due.
pub(crate) fn advance(state: &State, now: Timestamp) -> (Vec<Op>, Option<Timestamp>) {
    let (mut ops, mut next) = (Vec::new(), Vec::new());
    let mut releases = state.records::<Release>().peekable();
    while let Some(stored) = releases.next() {
        let release = stored.content;
        let is_newest = releases
            .peek()
            .is_none_or(|it| it.content.stack != release.stack);
        if !is_newest || !is_open(release) {
            continue;
        }
        let deadline = stored.meta.created_at.plus_ms(RELEASE_PATIENCE_MS);
        let verdicts = release.services.iter().map(|spec| {
            let verdict = verdict(state, spec, deadline, now);
            if let Verdict::Starts(at) = verdict {
                next.extend(at);
                next.push(deadline);
            }
            verdict
        });
        let judged = with_verdict(release, verdicts.max());
        ops.extend(judged.map(|judged| state.put_record(stored.name, judged)));
    }
    (ops, next.into_iter().filter(|at| *at > now).min())
}

/// Returns the removals of the services that releases have left running, once all others of their stack work, and the time at
/// which further ones may be due. A service that a user has mended by hand counts with its new configuration.
pub(crate) fn removals(state: &State, now: Timestamp) -> (Vec<[Op; 2]>, Option<Timestamp>) {
    let (mut removals, mut next) = (Vec::new(), Vec::new());
    for release in state
        .records::<Release>()
        .map(|it| it.content)
        .filter(|it| !it.is_final)
    {
        let listed = release
            .leaving
            .iter()
            .filter_map(|it| state.services().get(&it.service));
        let is_newest = || {
            state
                .releases(&release.stack)
                .next()
                .is_some_and(|it| it.content.number == release.number)
        };
        let leaving = Vec::from_iter(listed.filter(|_| is_newest()));
        if leaving.is_empty() {
            continue;
        }
        // A service that hasn't changed since they were part of the stack takes the place of none, and may have failed before.
        let mut earlier = state.releases(&release.stack).map(|it| it.content);
        let earlier = earlier.find(|it| {
            leaving
                .iter()
                .all(|gone| it.service(&gone.spec.name).is_some())
        });
        let changed = release
            .services
            .iter()
            .filter(|spec| earlier.is_none_or(|it| !it.has(&spec.name, &spec.template)));
        let verdicts = changed.filter_map(|spec| match verdict(state, spec, now.plus_ms(1), now) {
            Verdict::Changed => Some(verdict(
                state,
                &state.service_by_name(&spec.name)?.spec,
                now.plus_ms(1),
                now,
            )),
            verdict => Some(verdict),
        });
        let lacks_node = release
            .services
            .iter()
            .filter_map(|spec| state.service_by_name(&spec.name))
            .any(|service| {
                let mut tasks = state.tasks_of_service(service.id);
                reserves(service) && tasks.any(|task| has_no_node(task))
            });
        match verdicts.max() {
            // Its successor may wait for the resources that it has reserved.
            _ if lacks_node && leaving.iter().any(|it| reserves(it)) => {
                removals.extend(
                    leaving
                        .into_iter()
                        .filter(|it| reserves(it))
                        .map(|it| crate::orchestrate::removal(it)),
                );
            }
            None | Some(Verdict::Works) => removals.extend(
                leaving
                    .into_iter()
                    .map(|it| crate::orchestrate::removal(it)),
            ),
            Some(Verdict::Starts(at)) => next.extend(at),
            Some(_) => {}
        }
    }
    (removals, next.into_iter().filter(|at| *at > now).min())
}

fn reserves(service: &Service) -> bool {
    let resources = &service.spec.template.container.resources;
    resources.memory_bytes_reserved.is_some() || resources.nano_cpus_reserved.is_some()
}

fn is_open(release: &Release) -> bool {
    matches!(
        release.result,
        ReleaseResult::Deploying | ReleaseResult::Failed
    ) && !release.is_final
}

/// Returns the release with another result, or none if it keeps its result.
fn with_verdict(release: &Release, verdict: Option<Verdict>) -> Option<Release> {
    let (result, reason) = match verdict.unwrap_or(Verdict::Works) {
        Verdict::Works => (ReleaseResult::Succeeded, String::new()),
        _ if release.result == ReleaseResult::Failed => return None,
        Verdict::Starts(_) => return None,
        Verdict::Changed => (ReleaseResult::Replaced, String::new()),
        Verdict::Fails(reason) => (ReleaseResult::Failed, reason),
    };
    Some(release.with_result(result, &reason))
}

/// Returns a release with its last result, at the moment at which the next one replaces it. None if its result stays.
#[must_use]
pub fn closed(state: &State, release: &Release, now: Timestamp) -> Option<Release> {
    // A deploy that has not waited for its routes reports no failure of them.
    let nodes = state
        .nodes()
        .values()
        .filter(|node| node.status.state != NodeState::Down);
    let failing = nodes.flat_map(|node| &node.description.failing_routes);
    let mut closed = failing.filter(|route| route.failure == RouteFailure::NoConnection);
    let is_own = |url: &str| {
        let mut routes = release.services.iter().flat_map(|spec| &spec.routes);
        routes.any(|route| route.url() == url)
    };
    if let Some(route) = closed.find(|route| is_own(&route.url)) {
        let reason = format!("route {} doesn't answer", route.url);
        return with_verdict(release, Some(Verdict::Fails(reason)));
    }
    let verdicts = release.services.iter().map(|spec| {
        let has_worked = |service: &Service| !spec.job && state.has_worked(service, now);
        match verdict(state, spec, now.plus_ms(1), now) {
            Verdict::Starts(_) => match state.service_by_name(&spec.name) {
                Some(service) if has_worked(service) => Verdict::Works,
                _ => Verdict::Changed,
            },
            verdict => verdict,
        }
    });
    is_open(release).then(|| with_verdict(release, verdicts.max()))?
}

/// Returns true if a new release has nothing to start.
#[must_use]
pub fn works(state: &State, release: &Release, now: Timestamp) -> bool {
    let mut services = release.services.iter();
    services.all(|spec| verdict(state, spec, now, now) == Verdict::Works)
}

/// Judges one service. From `deadline` on, tasks that crash or get no node fail the release.
fn verdict(state: &State, spec: &ServiceSpec, deadline: Timestamp, now: Timestamp) -> Verdict {
    let Some(service) = state.service_by_name(&spec.name) else {
        return Verdict::Changed;
    };
    let fails = |why: &str| Verdict::Fails(format!("service {}: {why}", spec.name));
    if !service.spec.template.follows(&spec.template) {
        let rollback = service.update.as_ref().filter(|it| it.state.is_rollback());
        return rollback.map_or(Verdict::Changed, |update| fails(&update.message));
    }
    if let Some(update) = service.paused() {
        // The service that it waits for has the reason.
        return match crate::orchestrate::waits_for_failure(state, service) {
            true => Verdict::Starts(None),
            false => fails(&update.message),
        };
    }
    let tasks = state.tasks_of_service(service.id).map(AsRef::as_ref);
    let tasks: Vec<&Task> = tasks.filter(|t| state.is_current(service, t)).collect();
    let is_planned = service.spec.mode.replicas().is_some() || !tasks.is_empty();
    if spec.schedule.is_some() || (state.desired_tasks(service) == 0 && is_planned) {
        return Verdict::Works;
    }
    let is_awaited = state.is_awaited_job(service);
    let works_at = |task: &&Task| match task.status.state {
        TaskState::Complete if spec.template.restart.condition != RestartCondition::Any => {
            Some(Timestamp::default())
        }
        _ if state.is_ready(task) && !is_awaited => {
            Some(task.meta.updated_at.plus_ms(spec.update.monitor_ms))
        }
        _ => None,
    };
    let works_at = tasks.iter().filter_map(works_at).min();
    let is_updated = service.update.iter().all(|it| it.state.has_ended());
    // Its task may be one of the earlier revision, which has returned.
    let lacking = state.tasks_of_service(service.id).find(|task| {
        spec.mode.replicas().is_some() && task.desired == TaskState::Running && has_no_node(task)
    });
    if is_updated && lacking.is_none() && works_at.is_some_and(|at| at <= now) {
        return Verdict::Works;
    }
    let trouble = |task: &&Task| match task.status.state {
        _ if has_no_node(task) => Some(task.status.message.clone()),
        _ if works_at.is_some() || !is_updated => None,
        TaskState::Complete | TaskState::Failed | TaskState::Rejected => Some(reason(task)),
        _ => None,
    };
    match tasks
        .iter()
        .copied()
        .chain(lacking.map(AsRef::as_ref))
        .filter(|_| now >= deadline)
        .find_map(|it| trouble(&it))
    {
        Some(why) => fails(&why),
        None => Verdict::Starts(works_at),
    }
}
