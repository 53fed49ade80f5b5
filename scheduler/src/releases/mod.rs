//! The state machine of a release. A deploy, a rollback and a commit pass the same phases, and only the leader advances them.
//!
//! ```text
//! preparing ─ images, routes and restore point ─────────────────────► switching ─ all tasks are ready ─► watching ─► succeeded
//!    │  └─ the data is downloaded ─► restoring ─ all volumes are back ─┘   │                                │           ▲
//!    │                                  │                                  └─ a task fails, or has no node ─┴─► failed ─┘
//!    └─ a step fails ───────────────────┴─► failed, and no service has changed
//! ```
//!
//! A release that has nothing to prepare begins with `switching`. A later change of the stack makes one without a result
//! `replaced`. [`advance`] makes the transitions that follow from the state. The others need work: see [`steps`].

mod data_switch;
mod details;
mod progress;
mod removals;
pub mod restore_point;
pub mod steps;

pub(crate) use data_switch::{is_abandoned, wait_message};
pub use data_switch::{is_switching_data, reaching_data};
pub use progress::progress;
pub(crate) use removals::removals;

use api::model::{
    FailureCause, Message, Release, ReleasePhase, ReleaseResult, ServiceProgress, ServiceSpec,
    ServiceStage, Timestamp,
};
use api::state::{Op, State};

/// Longest reason of a failure. It has room for a health check's output and the advice after it.
const REASON_CHARS_MAX: usize = 700;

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
    let (mut transactions, mut times) = (Vec::new(), Vec::new());
    for release in current(state).filter(|it| it.is_open()) {
        let (next, mut ops) = match release.phase {
            ReleasePhase::Preparing | ReleasePhase::Restoring => {
                data_switch::advance(state, release)
            }
            ReleasePhase::Switching | ReleasePhase::Watching => {
                (by_services(state, release, now, &mut times), Vec::new())
            }
        };
        ops.extend(next.map(|next| state.put_record(&next.record_name(), next)));
        transactions.extend((!ops.is_empty()).then_some(ops));
    }
    (transactions, times.into_iter().filter(|at| *at > now).min())
}

/// Returns the release with the result `failed`.
#[must_use]
pub fn failed(
    release: &Release,
    cause: FailureCause,
    culprit: &str,
    reason: impl Into<Message>,
) -> Release {
    Release {
        cause,
        culprit: culprit.to_owned(),
        reason: reason.into().printable(REASON_CHARS_MAX),
        ..release.with_result(ReleaseResult::Failed)
    }
}

/// A service of a release, with its progress. That is absent if another change has replaced the release's configuration.
type Judged<'a> = (&'a ServiceSpec, Option<ServiceProgress>);

fn judge<'a>(
    state: &State,
    spec: &'a ServiceSpec,
    now: Timestamp,
    times: &mut Vec<Timestamp>,
) -> Judged<'a> {
    let judged = state.service_by_name(&spec.name).and_then(|service| {
        if !service.spec.template.follows(&spec.template) {
            return progress::of_rollback(service);
        }
        // An update watches its tasks itself, and the first release has nothing to protect.
        let mut earlier = spec.stack.iter().flat_map(|it| state.applied_releases(it));
        let worked = earlier.find(|it| it.result == ReleaseResult::Succeeded);
        let watch_ms = match worked.is_some_and(|it| it.service(&spec.name).is_none()) {
            true => spec.update.monitor_ms,
            false => progress::STABLE_MS,
        };
        let (mut progress, at) = progress::watched(state, service, watch_ms, now);
        times.extend(at);
        // The service that it waits for has the reason.
        if progress.cause == FailureCause::Dependency {
            progress.stage = ServiceStage::Waiting;
        }
        Some(progress)
    });
    (spec, judged)
}

/// Returns the service that decides about a release, and true if any service is on its first start.
fn worst<'a>(
    state: &State,
    release: &'a Release,
    now: Timestamp,
    times: &mut Vec<Timestamp>,
) -> (Option<Judged<'a>>, bool) {
    let all = Vec::from_iter((release.services.iter()).map(|it| judge(state, it, now, times)));
    let stage = |it: &Judged<'_>| it.1.as_ref().map(|it| it.stage);
    let is_starting = all
        .iter()
        .any(|it| stage(it) == Some(ServiceStage::Starting));
    let rank = |it: &Judged<'_>| {
        let stage = stage(it);
        (stage == Some(ServiceStage::Failed), stage.is_none(), stage)
    };
    (all.into_iter().rev().max_by_key(rank), is_starting)
}

/// Returns a release that has reached its services after its next transition, if one is due.
fn by_services(
    state: &State,
    release: &Release,
    now: Timestamp,
    times: &mut Vec<Timestamp>,
) -> Option<Release> {
    let (worst, is_starting) = worst(state, release, now, times);
    let stage = worst.as_ref().map_or(Some(ServiceStage::Works), |it| {
        it.1.as_ref().map(|it| it.stage)
    });
    let mut leaving = release.leaving.iter();
    if stage == Some(ServiceStage::Works)
        && release.untried.is_empty()
        && !leaving.any(|it| state.services().contains_key(&it.service))
    {
        return Some(Release {
            phase: ReleasePhase::Watching,
            ..release.with_result(ReleaseResult::Succeeded)
        });
    }
    let (spec, progress) = worst.filter(|_| release.result == ReleaseResult::Deploying)?;
    let Some(progress) = progress else {
        return Some(release.with_result(ReleaseResult::Replaced));
    };
    let (mut phase, mut troubled_at) = (release.phase, release.troubled_at);
    let fail = || failed(release, progress.cause, &spec.name, &progress.text);
    match progress.stage {
        ServiceStage::Failed => return Some(fail()),
        ServiceStage::Troubled => {
            // A leader whose clock was ahead has stored a time in the future.
            let since = *troubled_at.insert(troubled_at.unwrap_or(now).min(now));
            let end = since.plus_ms(progress.patience_ms);
            // A program may end until its database has started.
            let may_pass = is_starting && progress.cause == FailureCause::Crash;
            if end <= now && !may_pass {
                return Some(fail());
            }
            times.push(end);
        }
        ServiceStage::Retrying => {}
        ServiceStage::Starting | ServiceStage::Waiting => troubled_at = None,
        ServiceStage::Watched | ServiceStage::Works => {
            phase = ReleasePhase::Watching;
            // A program that crashes each time before it listens is ready in between.
            troubled_at.take_if(|_| release.untried.is_empty());
        }
    }
    ((phase, troubled_at) != (release.phase, release.troubled_at)).then(|| Release {
        phase,
        troubled_at,
        ..release.clone()
    })
}

/// Returns a release with its last result, at the moment at which the next one takes its place. None if its result stays.
#[must_use]
pub fn closed(state: &State, release: &Release, now: Timestamp) -> Option<Release> {
    if release.result != ReleaseResult::Deploying {
        return None;
    }
    let has_worked = |spec: &ServiceSpec| match judge(state, spec, now, &mut Vec::new()).1 {
        Some(progress) if progress.stage == ServiceStage::Works => true,
        Some(_) => (state.service_by_name(&spec.name))
            .is_some_and(|it| !spec.job && state.has_worked(it, now)),
        None => false,
    };
    let worst = release
        .is_applied()
        .then(|| worst(state, release, now, &mut Vec::new()).0);
    Some(match worst {
        Some(Some((spec, Some(it)))) if it.stage >= ServiceStage::Troubled => {
            failed(release, it.cause, &spec.name, &it.text)
        }
        // The leader was repeating a step.
        _ if !release.cause.is_none() => {
            failed(release, release.cause, &release.culprit, &release.reason)
        }
        Some(_) if release.untried.is_empty() && release.services.iter().all(has_worked) => {
            release.with_result(ReleaseResult::Succeeded)
        }
        _ => release.with_result(ReleaseResult::Replaced),
    })
}

/// Returns true if a new release has nothing to start or to try.
#[must_use]
pub fn works(state: &State, release: &Release, now: Timestamp) -> bool {
    let (worst, _) = worst(state, release, now, &mut Vec::new());
    release.untried.is_empty()
        && worst.is_none_or(|it| it.1.is_some_and(|it| it.stage == ServiceStage::Works))
}

/// Returns true if a failed release may still succeed without a user.
#[must_use]
pub fn is_retried(state: &State, release: &Release, now: Timestamp) -> bool {
    let may_recover = |spec| {
        let progress = judge(state, spec, now, &mut Vec::new()).1;
        let is_halted = (state.service_by_name(&spec.name)).is_some_and(|it| it.is_halted());
        progress.is_some_and(|it| it.stage != ServiceStage::Failed) && !is_halted
    };
    release.result == ReleaseResult::Failed
        && release.is_open()
        && (!release.is_applied() || release.service(&release.culprit).is_some_and(may_recover))
}
