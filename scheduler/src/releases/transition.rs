//! The state machine of a release. Only [`transition`] changes a release's phase or result.
//!
//! ```text
//! PHASE
//!   preparing ─────────────── Switched ────────────────► switching ─ ServicesReady, Worked ─► watching
//!       └─ DataDownloaded ─► restoring ─ Switched ──────────┘
//!   switching, watching ─ FailedWithRollback ─► returning: due ─┬─ SwitchedBack ─► switched ─ Returned ─► done
//!                                                              └─ RollbackRefused ─► refused
//!
//!   Progress within a phase: JobsEnded, ImageFetched, DataSaved, DataRestored, RoutesTried, SiteTried, ServicesStarting, ServiceTroubled
//!
//! RESULT
//!   deploying ─┬─ Worked, ReplacedAfterWorking ──────────────────────────────► succeeded
//!       ▲      ├─ Replaced ─► replaced                                            ▲
//!       │      └─ Failed, StepFailed, RestoreFailed, RoutesTried ─► failed ─ Worked
//!       └──────── Retried, ImageFetched ──────────────────────────────┘
//!
//!   GivenUp makes any result final. So do RestoreFailed, and a StepFailed that isn't about an image.
//!   FailedForGood and FailedWithRollback give a final failure. Crashing only marks a release that has succeeded.
//! ```
//!
//! A release that has nothing to prepare is switched in the transaction that creates it. The events come from a scheduling pass
//! ([`super::advance`]), from the results of the leader's work (`planner::release`), and from later changes (`planner::deploy`).

use super::steps::Step;
use api::model::{
    AutomaticRollback, FailureCause, Message, RELEASE_PATIENCE_MS, Release, ReleaseData,
    ReleasePhase, ReleaseResult, RollbackStep, SiteCheck, StayingService, Timestamp, release_text,
};

/// Longest reason of a failure. It has room for a health check's output and the advice after it.
const REASON_CHARS_MAX: usize = 700;
/// Time for which a task that runs already may refuse the port of a changed route.
const ROUTE_PATIENCE_MS: u64 = 5_000;
/// Most programs listen within this time, so a closed port isn't worth a message yet.
const QUICK_START_MS: u64 = 2_000;

/// Something that has happened to a release.
#[derive(Debug, Clone)]
pub enum Event {
    /// The jobs in [`Release::running_jobs`] have ended.
    JobsEnded,
    /// A node has the image of the first service in [`Release::unfetched`].
    ImageFetched,
    /// The restore point has grown to this list.
    DataSaved(Vec<ReleaseData>),
    /// The nodes have tried routes. `untried` has the services that need a further trial.
    RoutesTried {
        untried: Vec<String>,
        closed: Option<ClosedRoute>,
    },
    /// An attempt of a step before the switch has failed. If it `is_lasting`, a further one would fail too.
    StepFailed {
        step: Step,
        fault: Fault,
        is_lasting: bool,
    },
    /// The data of a rollback is on the nodes' disks, beside the volumes.
    DataDownloaded,
    /// Some volumes of a rollback have their earlier data, as this list says.
    DataRestored(Vec<ReleaseData>),
    /// A volume of a rollback can't be restored.
    RestoreFailed(Fault),
    /// The services have received their new configurations.
    Switched,
    /// Tasks are starting, and none is in trouble.
    ServicesStarting,
    /// A service has a problem that may still pass.
    ServiceTroubled,
    /// All new tasks are ready.
    ServicesReady,
    /// All services and routes have worked.
    Worked,
    /// A service has failed, or a problem has lasted until the next release.
    Failed(FailureCause, Fault),
    /// The routes and ports have given these answers with all new tasks, and none has regressed.
    SiteTried(Vec<SiteCheck>),
    /// The site fails, and the stack doesn't return by itself.
    FailedForGood(FailureCause, Fault),
    /// It has failed, and the stack returns to the release with the number `to`.
    FailedWithRollback {
        cause: FailureCause,
        fault: Fault,
        to: u32,
    },
    /// All services but these have received their earlier configurations.
    SwitchedBack(Vec<StayingService>),
    /// The earlier release can't run, for this reason.
    RollbackRefused(Message),
    /// The rollback has ended with these answers. `problem` names a service that doesn't work, if there is one.
    Returned {
        checks: Vec<SiteCheck>,
        problem: Message,
    },
    /// This service has kept crashing since the release succeeded. `None` once that has ended.
    Crashing(Option<String>),
    /// Another change has taken its place before it had a result.
    Replaced,
    /// The next release begins while this one is still watched, and all its services have worked so far.
    ReplacedAfterWorking,
    /// The stack was changed before the switch, so the leader stops working on the release.
    GivenUp,
    /// The same file was deployed again after a failure. `untried` has the services whose routes need a trial.
    Retried { untried: Vec<String> },
}

/// Object and reason of a failure.
#[derive(Debug, Clone)]
pub struct Fault {
    /// Name of a service or a volume; empty for the stack as a whole.
    pub culprit: String,
    pub reason: Message,
}

impl Fault {
    pub fn new(culprit: &str, reason: impl Into<Message>) -> Self {
        Self {
            culprit: culprit.to_owned(),
            reason: reason.into(),
        }
    }
}

/// A route whose task doesn't answer.
#[derive(Debug, Clone)]
pub struct ClosedRoute {
    pub fault: Fault,
    /// Time since the task became ready.
    pub ready_ms: u64,
    /// Time that a new task gets to open its port.
    pub ready_ms_max: u64,
}

/// Returns a release after an event.
#[must_use]
pub fn transition(release: &Release, event: Event, now: Timestamp) -> Release {
    let mut next = release.clone();
    match event {
        Event::JobsEnded => next.running_jobs.clear(),
        Event::ImageFetched => {
            set_result(&mut next, ReleaseResult::Deploying);
            next.unfetched = release.unfetched.iter().skip(1).cloned().collect();
        }
        Event::DataSaved(data) => {
            set_result(&mut next, ReleaseResult::Deploying);
            next.data = data;
        }
        Event::RoutesTried { untried, closed } => {
            next.untried = untried;
            match closed {
                Some(route) => route_is_closed(&mut next, route, now),
                None => routes_answer(&mut next),
            }
        }
        Event::StepFailed {
            step,
            fault,
            is_lasting,
        } => step_has_failed(&mut next, &step, fault, is_lasting, now),
        Event::DataDownloaded => next.phase = ReleasePhase::Restoring,
        Event::DataRestored(data) => next.data = data,
        Event::RestoreFailed(fault) => {
            fail(&mut next, FailureCause::Restore, fault);
            next.is_final = true;
        }
        Event::Switched => {
            set_result(&mut next, ReleaseResult::Deploying);
            next.phase = ReleasePhase::Switching;
            next.file = None;
        }
        Event::ServicesStarting => next.troubled_at = None,
        Event::ServiceTroubled => next.troubled_at = Some(troubled_since(release, now)),
        Event::ServicesReady => {
            next.phase = ReleasePhase::Watching;
            // A program that crashes each time before it listens is ready in between.
            if release.untried.is_empty() {
                next.troubled_at = None;
            }
        }
        Event::Worked => {
            set_result(&mut next, ReleaseResult::Succeeded);
            next.phase = ReleasePhase::Watching;
        }
        Event::Failed(cause, fault) => fail(&mut next, cause, fault),
        Event::SiteTried(checks) => {
            next.watch.checks = checks;
            next.watch.awaits_site = false;
        }
        Event::FailedForGood(cause, fault) => {
            fail(&mut next, cause, fault);
            next.is_final = true;
        }
        Event::FailedWithRollback { cause, fault, to } => {
            fail(&mut next, cause, fault);
            next.is_final = true;
            next.phase = ReleasePhase::Returning;
            next.rollback = Some(AutomaticRollback {
                to,
                ..AutomaticRollback::default()
            });
        }
        Event::SwitchedBack(stays) => {
            next.leaving.clear();
            next.untried.clear();
            enter(&mut next, RollbackStep::Switched).stays = stays;
        }
        Event::RollbackRefused(problem) => {
            enter(&mut next, RollbackStep::Refused).problem = release_text(problem)
        }
        Event::Returned { checks, problem } => {
            next.watch.checks = checks;
            enter(&mut next, RollbackStep::Done).problem = release_text(problem);
        }
        Event::Crashing(service) => next.watch.crashing = service.unwrap_or_default(),
        Event::Replaced => set_result(&mut next, ReleaseResult::Replaced),
        Event::ReplacedAfterWorking => set_result(&mut next, ReleaseResult::Succeeded),
        Event::GivenUp => {
            if release.result == ReleaseResult::Deploying {
                set_result(&mut next, ReleaseResult::Replaced);
            }
            next.is_final = true;
        }
        Event::Retried { untried } => {
            set_result(&mut next, ReleaseResult::Deploying);
            next.is_final = false;
            next.watch.awaits_site = !release.watch.checks.is_empty();
            next.untried = untried;
        }
    }
    next
}

fn enter(release: &mut Release, step: RollbackStep) -> &mut AutomaticRollback {
    let back = release.rollback.get_or_insert_default();
    back.step = step;
    back
}

/// Returns the start of the present trouble. A leader whose clock was ahead may have stored a time in the future.
pub(super) fn troubled_since(release: &Release, now: Timestamp) -> Timestamp {
    release.troubled_at.unwrap_or(now).min(now)
}

fn step_has_failed(
    release: &mut Release,
    step: &Step,
    fault: Fault,
    is_lasting: bool,
    now: Timestamp,
) {
    let (cause, patience_ms) = match step {
        // The site may be down, so a rollback goes on without its restore point.
        Step::Save(index) if release.saves_data => {
            release.data[*index].failure = release_text(fault.reason).to_string();
            return;
        }
        Step::Save(_) => (FailureCause::Backup, RELEASE_PATIENCE_MS),
        Step::Fetch(_) => (FailureCause::Image, RELEASE_PATIENCE_MS),
        Step::TryRoutes => (FailureCause::Route, ROUTE_PATIENCE_MS),
        Step::Switch | Step::Return => (FailureCause::Conflict, 0),
    };
    let since = troubled_since(release, now);
    if is_lasting || release.result == ReleaseResult::Failed || now.since_ms(since) >= patience_ms {
        fail(release, cause, fault);
        // The image may still be pushed or loaded.
        release.is_final = cause != FailureCause::Image;
    } else {
        set_fault(release, cause, fault);
        release.troubled_at = Some(since);
    }
}

fn route_is_closed(release: &mut Release, route: ClosedRoute, now: Timestamp) {
    if !release.is_applied() {
        return step_has_failed(release, &Step::TryRoutes, route.fault, false, now);
    }
    if release.result != ReleaseResult::Deploying {
        return;
    }
    if route.ready_ms >= route.ready_ms_max {
        fail(release, FailureCause::Route, route.fault);
    } else if route.ready_ms >= QUICK_START_MS {
        set_fault(release, FailureCause::Route, route.fault);
    }
}

fn routes_answer(release: &mut Release) {
    if release.result != ReleaseResult::Deploying || release.cause.is_none() {
        return;
    }
    clear_fault(release);
    // After the switch, this time belongs to a service's trouble.
    if !release.is_applied() {
        release.troubled_at = None;
    }
}

fn fail(release: &mut Release, cause: FailureCause, fault: Fault) {
    set_result(release, ReleaseResult::Failed);
    set_fault(release, cause, fault);
}

/// Sets the result, and ends any earlier trouble.
fn set_result(release: &mut Release, result: ReleaseResult) {
    release.result = result;
    release.troubled_at = None;
    clear_fault(release);
}

fn set_fault(release: &mut Release, cause: FailureCause, fault: Fault) {
    release.cause = cause;
    release.culprit = fault.culprit;
    release.reason = fault.reason.printable(REASON_CHARS_MAX);
}

fn clear_fault(release: &mut Release) {
    set_fault(release, FailureCause::None, Fault::new("", ""));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step_failed(step: Step) -> Event {
        Event::StepFailed {
            step,
            fault: Fault::new("web", "no answer"),
            is_lasting: false,
        }
    }

    fn closed_for(ready_ms: u64) -> Event {
        let route = ClosedRoute {
            fault: Fault::new("web", "closed"),
            ready_ms,
            ready_ms_max: 60_000,
        };
        Event::RoutesTried {
            untried: vec!["web".into()],
            closed: Some(route),
        }
    }

    /// Applies events to a preparing release, each at its second, and compares the release after each.
    fn check<const COUNT: usize>(story: [(i64, Event, &str); COUNT]) {
        let mut release = Release {
            phase: ReleasePhase::Preparing,
            data: vec![ReleaseData::default()],
            ..Release::default()
        };
        for (second, event, expected) in story {
            release = transition(&release, event, Timestamp(second * 1_000));
            let end = if release.is_final { " final" } else { "" };
            let found = format!(
                "{:?} {:?} {:?}{end}",
                release.phase, release.result, release.cause
            );
            assert_eq!(found, expected, "at second {second}");
        }
    }

    #[test]
    fn a_release_recovers_from_a_missing_image_but_not_from_a_failed_backup() {
        let fetch = Step::Fetch("web".into());
        check([
            (1, step_failed(fetch.clone()), "Preparing Deploying Image"),
            (31, step_failed(fetch), "Preparing Failed Image"),
            (40, Event::ImageFetched, "Preparing Deploying None"),
            (41, step_failed(Step::Save(0)), "Preparing Deploying Backup"),
            (
                71,
                step_failed(Step::Save(0)),
                "Preparing Failed Backup final",
            ),
        ]);
    }

    #[test]
    fn a_new_task_gets_its_start_time_to_open_the_port() {
        check([
            (1, Event::Switched, "Switching Deploying None"),
            (2, closed_for(1_000), "Switching Deploying None"),
            (4, closed_for(3_000), "Switching Deploying Route"),
            (61, closed_for(60_000), "Switching Failed Route"),
            (70, Event::Worked, "Watching Succeeded None"),
        ]);
    }

    #[test]
    fn giving_up_keeps_a_failure() {
        check([(1, Event::GivenUp, "Preparing Replaced None final")]);
        check([
            (1, Event::DataDownloaded, "Restoring Deploying None"),
            (
                2,
                Event::RestoreFailed(Fault::new("db", "full")),
                "Restoring Failed Restore final",
            ),
            (3, Event::GivenUp, "Restoring Failed Restore final"),
        ]);
    }
}
