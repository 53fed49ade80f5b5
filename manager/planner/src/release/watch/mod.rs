//! Watches the site of a release after its switch, and again after its rollback.
//!
//! A route or a port fails the release if it worked before, and keeps failing for this long:
//!
//! | Failure | Time |
//! | --- | --- |
//! | any, while a changed service listens only on a loopback address | [`ERROR_PATIENCE_MS`] |
//! | an error or a reset, once the changed services listen again | [`ERROR_PATIENCE_MS`], or [`DATABASE_PATIENCE_MS`] |
//! | any other: a slow start looks the same | the start time of the changed services |
//!
//! Only the verdict is stored. A new leader begins these times again.

mod services;
#[cfg(test)]
mod tests;
mod visitors;

pub use services::suspects;

use crate::jobs::agenda::History;
use crate::jobs::failure::Outcome;
use crate::jobs::{Due, Next, Rules};
use crate::site::Measurement;
use api::model::{FailureCause, Release, ReleaseResult, RollbackStep, SiteCheck, Timestamp};
use api::proto::RouteRequest;
use api::state::{Op, State};
use scheduler::releases::{Event, Fault, current, record};
use services::{Listening, Readiness};
use visitors::Visitors;

/// Time for which a program may answer with errors, as it does with stale connections to a replaced service.
const ERROR_PATIENCE_MS: u64 = 3_000;
/// The same after the restart of a database, which may listen before it serves.
const DATABASE_PATIENCE_MS: u64 = 20_000;
/// Time after which the release goes on without the reply of a node.
const SILENCE_MS: u64 = 15_000;
/// Pause between two rounds of probes while the site works, and while it doesn't.
const CALM_PAUSE_MS: u64 = 5_000;
const ALERT_PAUSE_MS: u64 = 500;

/// The watch of one release in one direction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    /// Name of the release's record.
    record: String,
    is_rollback: bool,
}

/// Returns true if a release needs this job, provided that no later one has taken its place.
#[must_use]
pub fn is_watched(release: &Release) -> bool {
    match &release.rollback {
        Some(back) => back.step == RollbackStep::Switched,
        None => release.is_applied() && release.is_open() && release.watch.awaits_site,
    }
}

impl Rules for Job {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let watched = current(state).filter(|release| is_watched(release));
        Due::used_by(watched.map(|release| Self {
            record: release.record_name(),
            is_rollback: release.rollback.is_some(),
        }))
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(1_000)
    }
}

impl Job {
    /// Returns the release, while the job is due.
    #[must_use]
    pub fn release<'a>(&self, state: &'a State) -> Option<&'a Release> {
        let release = state.record::<Release>(&self.record)?.content;
        let is_newest = state.applied_releases(&release.stack).next()?.number == release.number;
        (is_newest && is_watched(release) && release.rollback.is_some() == self.is_rollback)
            .then_some(release)
    }

    /// Returns the transaction that stores the result.
    #[must_use]
    pub fn complete(&self, state: &State, result: Event, now: Timestamp) -> Vec<Op> {
        self.release(state)
            .map(|release| record(state, release, result, now))
            .unwrap_or_default()
    }
}

/// Measures for how long a condition has held without a break.
#[derive(Debug, Clone, Copy, Default)]
struct Streak(Option<Timestamp>);

impl Streak {
    /// Notes the present value, and returns the milliseconds for which it has been true.
    fn note(&mut self, holds: bool, now: Timestamp) -> u64 {
        self.0 = holds.then(|| self.0.unwrap_or(now).min(now));
        self.0.map_or(0, |since| now.since_ms(since))
    }
}

/// The leader's memory of one watch.
#[derive(Clone, Default)]
pub struct Watcher {
    readiness: Readiness,
    /// Start of the round of probes that is under way.
    asked_at: Option<Timestamp>,
    /// The last round has found the changed services listening at addresses that others can reach.
    are_reachable: bool,
    probed_at: Timestamp,
    pause_ms: u64,
    /// A check has regressed, or a changed service doesn't listen yet.
    unwell: Streak,
    /// A check has regressed in a way that no slow start explains.
    erring: Streak,
    /// A node gives no reply.
    incomplete: Streak,
    visitors: Visitors,
}

impl Watcher {
    /// Follows the release's services, and returns true if a round of probes is due.
    pub fn is_probe_due(&mut self, state: &State, release: &Release, now: Timestamp) -> bool {
        let readiness = services::readiness(state, release, now);
        let has_advanced = readiness > self.readiness;
        self.readiness = readiness;
        // A release may wait for a node for days.
        let only_waits = release.is_open()
            && release.result == ReleaseResult::Failed
            && readiness != Readiness::Settled;
        if readiness == Readiness::Replacing || only_waits {
            self.unwell = Streak::default();
            self.erring = Streak::default();
            self.visitors.set_counting(false, now);
            return false;
        }
        self.asked_at = Some(now);
        has_advanced || now.since_ms(self.probed_at.or_long_ago(now)) >= self.pause_ms
    }

    /// Returns the checks whose probes may get the long timeout. There are none until the changed services listen, because a web
    /// server in front of them would wait for all that time.
    #[must_use]
    pub fn patient_checks<'a>(&self, release: &'a Release) -> &'a [SiteCheck] {
        if self.are_reachable {
            &release.watch.checks
        } else {
            &[]
        }
    }

    /// Notes a round of probes, and returns the result of the watch if there is one now.
    pub fn note_probes(
        &mut self,
        state: &State,
        release: &Release,
        measured: &Measurement,
        now: Timestamp,
    ) -> Option<Event> {
        let checks = compared(release, measured);
        let listening = services::listening(state, release, measured);
        let regressed = checks
            .iter()
            .filter(|check| check.has_regressed())
            .min_by_key(|check| check.after.may_be_starting());
        let is_judged = checks.iter().any(|check| check.before.works());

        let is_erring = regressed.is_some_and(|check| match listening {
            Listening::AsBefore => !check.after.may_be_starting(),
            Listening::OnLoopback { .. } => true,
            Listening::Elsewhere { .. } | Listening::Partly | Listening::NotYet => false,
        });
        let restarts_database = services::restarts_database(release);
        let patience_ms = if restarts_database {
            DATABASE_PATIENCE_MS
        } else {
            ERROR_PATIENCE_MS
        };
        let is_unwell = regressed.is_some() || (is_judged && listening == Listening::NotYet);
        let is_on_loopback = matches!(listening, Listening::OnLoopback { .. });
        self.are_reachable = !is_on_loopback && listening != Listening::NotYet;
        if let Some(asked_at) = self.asked_at.take()
            && is_on_loopback
        {
            // The probe has waited in vain since it was sent.
            self.erring.note(is_erring, asked_at);
        }
        let erring_ms = self.erring.note(is_erring, now);
        let unwell_ms = self.unwell.note(is_unwell, now);
        let is_overdue = erring_ms >= patience_ms || unwell_ms >= services::start_time_ms(release);

        let lacks_reply = is_judged && measured.is_incomplete;
        let awaits_node = self.incomplete.note(lacks_reply, now) < SILENCE_MS && lacks_reply;
        self.probed_at = now;
        let is_calm = !is_unwell && !awaits_node;
        self.pause_ms = if is_calm {
            CALM_PAUSE_MS
        } else {
            ALERT_PAUSE_MS
        };
        let is_started = matches!(
            listening,
            Listening::AsBefore | Listening::OnLoopback { .. }
        );
        self.visitors.set_counting(is_calm && is_started, now);

        let is_over =
            self.readiness == Readiness::Settled && !awaits_node && (!is_unwell || is_overdue);
        if release.rollback.is_some() {
            let problem = services::problem(state, release, now);
            return (is_over || !problem.is_empty()).then_some(Event::Returned { checks, problem });
        }
        match regressed {
            Some(check) if is_overdue => Some(failure(release, check, &listening)),
            _ if self.visitors.is_suspicious(now) => None,
            _ => is_over.then_some(Event::SiteTried(checks)),
        }
    }

    /// Notes the requests that the proxies have served since the last call, and returns the failure that they show.
    pub fn note_requests(
        &mut self,
        state: &State,
        release: &Release,
        requests: Vec<RouteRequest>,
        now: Timestamp,
    ) -> Option<Event> {
        let fault = self.visitors.note(state, release, requests, now)?;
        Some(Event::FailedForGood(FailureCause::Requests, fault))
    }
}

/// Returns the measured routes and ports, each with its answer before the release.
fn compared(release: &Release, measured: &Measurement) -> Vec<SiteCheck> {
    let mut checks = release.watch.checks.clone();
    for check in &mut checks {
        check.after = measured.answer(check);
    }
    // The rollback may bring other routes back.
    for own in measured.checks.iter().filter(|own| !own.url.is_empty()) {
        if !checks.iter().any(|check| check.is_at(own)) {
            checks.push(own.clone());
        }
    }
    checks
}

fn failure(release: &Release, check: &SiteCheck, listening: &Listening) -> Event {
    let reason = format!(
        "{} {} before the release, and {} after it",
        check.title(),
        check.before,
        check.after
    );
    let fault = match listening {
        Listening::OnLoopback { service, port } => Fault::new(
            service,
            format!(
                "{reason}: {service} listens on port {port} only at an address such as 127.0.0.1. Let it listen at 0.0.0.0"
            ),
        ),
        Listening::Elsewhere {
            service,
            missing,
            port,
        } => Fault::new(
            service,
            format!("{reason}: {service} listens on port {port}, and no longer on {missing}"),
        ),
        _ => Fault::new(services::culprit(release, &check.service), reason),
    };
    let cause = if check.after.status == 0 {
        FailureCause::Route
    } else {
        FailureCause::Requests
    };
    Event::FailedForGood(cause, fault)
}
