//! Releases of stacks. A deploy, a rollback and a commit pass the same phases, and only the leader advances them.
//!
//! `transition.rs` has the state machine. [`advance`] finds the events that follow from the state. The others need work: see [`steps`].

mod data_switch;
mod details;
mod late_crashes;
mod progress;
mod removals;
pub mod restore_point;
pub mod steps;
mod transition;
pub mod verdict;

pub(crate) use data_switch::{is_abandoned, wait_message};
pub use data_switch::{is_switching_data, reaching_data};
pub use progress::progress;
pub(crate) use removals::removals;
pub use transition::{ClosedRoute, Event, Fault, transition};

use api::model::{
    FailureCause, Release, ReleaseResult, ServiceProgress, ServiceSpec, ServiceStage, Timestamp,
};
use api::state::{Op, State};

/// Returns the newest release of each stack, and the last one that has reached its services if that is another.
pub fn current(state: &State) -> impl Iterator<Item = &Release> {
    let mut all = state.records::<Release>().map(|it| it.content).peekable();
    let newest = std::iter::from_fn(move || {
        let mut last = all.next()?;
        while let Some(later) = all.next_if(|it| it.stack == last.stack) {
            last = later;
        }
        Some(last)
    });
    newest.flat_map(|newest| {
        let running = (!newest.is_applied()).then(|| state.applied_releases(&newest.stack).next());
        running.flatten().into_iter().chain([newest])
    })
}

/// Returns a transaction for each release that takes its next step, and the time at which a further one may be due.
pub(crate) fn advance(state: &State, now: Timestamp) -> (Vec<Vec<Op>>, Option<Timestamp>) {
    let mut transactions = Vec::new();
    let mut times = Vec::new();
    for release in current(state) {
        if !release.is_open() {
            let event = late_crashes::event(state, release, now, &mut times);
            transactions.extend(event.map(|event| record(state, release, event, now)));
            continue;
        }
        let event = if release.is_applied() {
            event_of_services(state, release, now, &mut times)
        } else if !release.running_jobs.is_empty() {
            steps::running_jobs(state, &release.stack)
                .is_empty()
                .then_some(Event::JobsEnded)
        } else {
            data_switch::event(state, release)
        };
        let ops = match event {
            Some(event) => record(state, release, event, now),
            None => data_switch::next_ops(state, release),
        };
        if !ops.is_empty() {
            transactions.push(ops);
        }
    }
    (transactions, times.into_iter().filter(|at| *at > now).min())
}

/// Returns the transaction that stores a release after an event. It is empty if the event changes nothing.
#[must_use]
pub fn record(state: &State, release: &Release, event: Event, now: Timestamp) -> Vec<Op> {
    let mut next = transition(release, event, now);
    if let Some(event) = verdict::after_failure(state, release, &next) {
        next = transition(&next, event, now);
    }
    if next == *release {
        return Vec::new();
    }
    vec![state.put_record(&next.record_name(), next)]
}

/// A service of a release.
struct Judged<'a> {
    spec: &'a ServiceSpec,
    /// Absent if another change has replaced the release's configuration.
    progress: Option<ServiceProgress>,
}

impl Judged<'_> {
    fn stage(&self) -> Option<ServiceStage> {
        self.progress.as_ref().map(|progress| progress.stage)
    }

    fn works(&self) -> bool {
        self.stage() == Some(ServiceStage::Works)
    }

    /// Returns true if the service works, or has worked while it is still watched.
    fn has_worked(&self, state: &State, now: Timestamp) -> bool {
        if self.progress.is_none() || self.spec.job {
            return self.works();
        }
        let service = state.service_by_name(&self.spec.name);
        self.works() || service.is_some_and(|service| state.has_worked(service, now))
    }

    /// Returns the event that fails the release because of this service.
    fn failure(&self) -> Option<Event> {
        let progress = self.progress.as_ref()?;
        Some(Event::Failed(
            progress.cause,
            Fault::new(&self.spec.name, &progress.text),
        ))
    }
}

/// Returns the progress of a service. Adds the time at which it may change to `times`.
fn progress_of(
    state: &State,
    spec: &ServiceSpec,
    now: Timestamp,
    times: &mut Vec<Timestamp>,
) -> Option<ServiceProgress> {
    let service = state.service_by_name(&spec.name)?;
    if !service.spec.template.follows(&spec.template) {
        return progress::of_rollback(service);
    }
    // An update watches its tasks itself, and the first release has nothing to protect.
    let mut earlier = spec
        .stack
        .iter()
        .flat_map(|stack| state.applied_releases(stack));
    let worked = earlier.find(|release| release.result == ReleaseResult::Succeeded);
    let is_added = worked.is_some_and(|release| release.service(&spec.name).is_none());
    let watch_ms = if is_added {
        spec.update.monitor_ms
    } else {
        progress::STABLE_MS
    };
    let (mut progress, next_at) = progress::watched(state, service, watch_ms, now);
    times.extend(next_at);
    // The service that it waits for has the reason.
    if progress.cause == FailureCause::Dependency {
        progress.stage = ServiceStage::Waiting;
    }
    Some(progress)
}

/// Returns the services of a release, without those that fail as they did before it.
fn judge<'a>(
    state: &State,
    release: &'a Release,
    now: Timestamp,
    times: &mut Vec<Timestamp>,
) -> Vec<Judged<'a>> {
    let specs = release.services.iter();
    specs
        .map(|spec| Judged {
            spec,
            progress: progress_of(state, spec, now, times),
        })
        .filter(|service| {
            service.stage() < Some(ServiceStage::Retrying)
                || !release.watch.broken_before.contains(&service.spec.name)
        })
        .collect()
}

/// Returns the service that decides about a release: a failed one, a replaced one, or else the least advanced.
fn worst<'a>(services: &'a [Judged<'a>]) -> Option<&'a Judged<'a>> {
    services.iter().rev().max_by_key(|service| {
        let stage = service.stage();
        (stage == Some(ServiceStage::Failed), stage.is_none(), stage)
    })
}

/// Returns the event that follows from the services of a release after its switch.
fn event_of_services(
    state: &State,
    release: &Release,
    now: Timestamp,
    times: &mut Vec<Timestamp>,
) -> Option<Event> {
    let services = judge(state, release, now, times);
    if verdict::is_settled(state, release, &services) && !release.watch.awaits_site {
        return Some(Event::Worked);
    }
    if let Some(event) = verdict::rollback(state, release, &services) {
        return Some(event);
    }
    if release.result != ReleaseResult::Deploying {
        return None;
    }
    let worst = worst(&services)?;
    let Some(progress) = &worst.progress else {
        return Some(Event::Replaced);
    };
    match progress.stage {
        ServiceStage::Failed => worst.failure(),
        ServiceStage::Troubled => {
            let end = transition::troubled_since(release, now).plus_ms(progress.patience_ms);
            // A program may end until its database has started.
            let may_pass = progress.cause == FailureCause::Crash
                && services
                    .iter()
                    .any(|other| other.stage() == Some(ServiceStage::Starting));
            if end <= now && !may_pass {
                return worst.failure();
            }
            times.push(end);
            Some(Event::ServiceTroubled)
        }
        ServiceStage::Retrying => None,
        ServiceStage::Starting | ServiceStage::Waiting => Some(Event::ServicesStarting),
        ServiceStage::Watched | ServiceStage::Works => Some(Event::ServicesReady),
    }
}

/// Returns a release with its last result, at the moment at which the next one takes its place. None if its result stays.
#[must_use]
pub fn closed(state: &State, release: &Release, now: Timestamp) -> Option<Release> {
    if release.result != ReleaseResult::Deploying {
        return None;
    }
    Some(transition(release, last_event(state, release, now), now))
}

fn last_event(state: &State, release: &Release, now: Timestamp) -> Event {
    let services = judge(state, release, now, &mut Vec::new());
    let troubled =
        worst(&services).filter(|service| service.stage() >= Some(ServiceStage::Troubled));
    if release.is_applied()
        && let Some(failure) = troubled.and_then(Judged::failure)
    {
        return failure;
    }
    // The leader was repeating a step.
    if !release.cause.is_none() {
        return Event::Failed(release.cause, Fault::new(&release.culprit, &release.reason));
    }
    let have_worked = services
        .iter()
        .all(|service| service.has_worked(state, now));
    if release.is_applied()
        && release.untried.is_empty()
        && !release.watch.awaits_site
        && have_worked
    {
        return Event::ReplacedAfterWorking;
    }
    Event::Replaced
}

/// Returns true if a new release has nothing to start or to try.
#[must_use]
pub fn works(state: &State, release: &Release, now: Timestamp) -> bool {
    let services = judge(state, release, now, &mut Vec::new());
    release.untried.is_empty() && !release.watch.awaits_site && services.iter().all(Judged::works)
}

/// Returns true if a failed release may still succeed without a user.
#[must_use]
pub fn is_retried(state: &State, release: &Release, now: Timestamp) -> bool {
    let may_recover = |spec| {
        let progress = progress_of(state, spec, now, &mut Vec::new());
        let is_halted = (state.service_by_name(&spec.name)).is_some_and(|it| it.is_halted());
        progress.is_some_and(|it| it.stage != ServiceStage::Failed) && !is_halted
    };
    release.result == ReleaseResult::Failed
        && release.is_open()
        && (!release.is_applied() || release.service(&release.culprit).is_some_and(may_recover))
}
