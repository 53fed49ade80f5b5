//! Failures, and the waits after them. Pure.

use super::{DAY_MS, MINUTE_MS, Problem, limits};
use api::model::{AcmeFailure, Certificate, OrderOutcome, RouteSettings, Timestamp};
use api::state::State;
use support::Backoff;

/// Waits after the first, second and further refusals, as Let's Encrypt recommends.
const AFTER_REFUSAL_MS: [u64; 4] = [MINUTE_MS, 10 * MINUTE_MS, 100 * MINUTE_MS, DAY_MS];
/// Longest wait if the CA may have chosen the one address that doesn't answer. Let's Encrypt allows five failures an hour.
const AFTER_BAD_LUCK_MS: u64 = 15 * MINUTE_MS;
const AFTER_OBSTACLE: Backoff = Backoff::ms(10_000, 5 * MINUTE_MS);

/// Effect of a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Counts for no limit of the CA, and leaves an open order usable.
    Obstacle,
    /// The CA demands a wait.
    Limited { wait_ms: u64 },
    /// The CA has ended the order.
    Refusal,
    /// Like `Refusal`, and the account has to be created again.
    UnknownAccount,
}

/// A failure that is not stored yet.
#[derive(Debug, Clone)]
pub struct Setback {
    pub kind: Kind,
    pub problem: Problem,
}

impl Setback {
    pub fn obstacle(problem: Problem) -> Self {
        Self {
            kind: Kind::Obstacle,
            problem,
        }
    }
}

pub fn settings_revision(state: &State) -> u64 {
    let settings = state.record::<RouteSettings>("");
    settings.map_or(0, |settings| settings.meta.revision)
}

/// Returns the failure if it concerns the CA of the settings.
pub fn relevant<'a>(state: &State, failure: Option<&'a AcmeFailure>) -> Option<&'a AcmeFailure> {
    failure.filter(|failure| failure.directory == state.route_settings().directory())
}

pub fn problem(failure: &AcmeFailure) -> Problem {
    Problem::new(&failure.cause, &failure.cure)
}

/// Returns the end of the wait after a failure.
pub fn ends_at(state: &State, failure: &AcmeFailure, now: Timestamp) -> Timestamp {
    let limited_until = failure.limited_until.within(RETRY_AFTER_MAX_MS, now);
    match failure.settings_revision == settings_revision(state) {
        true => failure.retry_at.within(DAY_MS, now).max(limited_until),
        false => limited_until,
    }
}

/// Returns the failure that follows `last`.
pub fn next(
    state: &State,
    last: Option<&AcmeFailure>,
    setback: &Setback,
    now: Timestamp,
) -> AcmeFailure {
    let mut failure = AcmeFailure {
        directory: state.route_settings().directory().to_owned(),
        settings_revision: settings_revision(state),
        cause: setback.problem.cause.clone(),
        cure: setback.problem.cure.clone(),
        ..relevant(state, last).cloned().unwrap_or_default()
    };
    let wait_ms = match setback.kind {
        Kind::Obstacle => {
            failure.obstacles = failure.obstacles.saturating_add(1);
            AFTER_OBSTACLE.ms_after(failure.obstacles - 1)
        }
        Kind::Limited { wait_ms } => {
            failure.limited_until = now.plus_ms(wait_ms);
            AFTER_OBSTACLE.ms_after(0)
        }
        Kind::Refusal | Kind::UnknownAccount => {
            let step = (failure.refusals as usize).min(AFTER_REFUSAL_MS.len() - 1);
            failure.refusals = failure.refusals.saturating_add(1);
            failure.obstacles = 0;
            AFTER_REFUSAL_MS[step]
        }
    };
    failure.retry_at = now.plus_ms(wait_ms);
    failure
}

/// Records the failure of an attempt. The current certificate stays.
pub fn note(state: &State, certificate: &mut Certificate, setback: &Setback, now: Timestamp) {
    let mut failure = next(state, certificate.failure.as_ref(), setback, now);
    if certificate.not_after > now {
        // A long wait must not outlast the certificate.
        let half_ms = certificate.not_after.since_ms(now) / 2;
        failure.retry_at = failure
            .retry_at
            .min(now.plus_ms(half_ms.max(10 * MINUTE_MS)));
    }
    if matches!(setback.kind, Kind::Refusal | Kind::UnknownAccount) {
        if certificate
            .attempt
            .take()
            .is_some_and(|it| it.is_partly_silent)
        {
            failure.retry_at = failure.retry_at.min(now.plus_ms(AFTER_BAD_LUCK_MS));
        }
        let outcome = OrderOutcome {
            directory: failure.directory.clone(),
            at: now,
            is_issued: false,
        };
        limits::note_outcome(&mut certificate.outcomes, outcome);
    }
    certificate.failure = Some(failure);
}

/// Longest wait that a CA can demand.
pub const RETRY_AFTER_MAX_MS: u64 = 8 * DAY_MS;
