//! The verdicts on the releases that are under way. A scheduling pass computes each once, for the release and for its services.

use super::current;
use crate::judge::{Evidence, Extent, Verdict, observe};
use api::model::{Release, ReleaseResult, RollbackStep, Service, Timestamp};
use api::state::State;
use std::collections::BTreeMap;

/// A release with its verdict.
pub(crate) struct Judged<'a> {
    pub release: &'a Release,
    pub evidence: Evidence,
    pub verdict: Verdict,
}

impl<'a> Judged<'a> {
    pub fn new(state: &State, release: &'a Release, now: Timestamp) -> Self {
        let evidence = observe::release(state, release, now);
        Self {
            release,
            verdict: evidence.verdict(now),
            evidence,
        }
    }

    /// Returns true if the verdict is a failure after which the stack is rolled back.
    pub fn rolls_back(&self) -> bool {
        let is_at_fault = matches!(&self.verdict, Verdict::Failed(failure) if failure.extent != Extent::KeepsTrying);
        is_at_fault && self.evidence.baseline.can_roll_back
    }
}

/// The part that a release has in the update of one of its services.
pub(crate) enum Standing<'v> {
    /// The update is judged as a set of one service.
    Alone,
    /// The same, but a failure is left to the release, which has failed for lack of a node or an image and can still roll back.
    AloneUntilFailure,
    /// The update follows this verdict on its release.
    WithRelease(&'v Verdict),
    /// The stack is about to be rolled back. The update stands still, so that no replica returns before the data is compared.
    Held,
}

/// The judged releases, by their stacks.
#[derive(Default)]
pub(crate) struct Verdicts<'a>(BTreeMap<&'a str, Judged<'a>>);

impl<'a> Verdicts<'a> {
    pub fn new(state: &'a State, now: Timestamp) -> Self {
        let mut verdicts = BTreeMap::new();
        for release in current(state).filter(|release| is_judged(release)) {
            verdicts.insert(release.stack.as_str(), Judged::new(state, release, now));
        }
        Self(verdicts)
    }

    /// Returns the verdict on a release, unless it is still preparing or has its last result.
    pub fn of(&self, release: &Release) -> Option<&Judged<'a>> {
        let judged = self.0.get(release.stack.as_str())?;
        (judged.release.number == release.number).then_some(judged)
    }

    /// Returns the next time at which a verdict may change by itself.
    pub fn next_change(&self, now: Timestamp) -> Option<Timestamp> {
        self.0
            .values()
            .filter_map(|judged| judged.evidence.next_change(&judged.verdict, now))
            .min()
    }

    pub fn standing(&self, state: &State, service: &Service) -> Standing<'_> {
        let spec = &service.spec;
        let release = spec
            .stack
            .as_deref()
            .and_then(|stack| state.applied_releases(stack).next());
        let Some(release) = release else {
            return Standing::Alone;
        };
        if !release.has(&spec.name, &spec.template)
            || release.watch.broken_before.contains(&spec.name)
        {
            return Standing::Alone;
        }
        match (&release.rollback, self.of(release)) {
            (Some(rollback), _) if rollback.step == RollbackStep::Due => Standing::Held,
            (Some(_), _) | (None, None) => Standing::Alone,
            (None, Some(judged)) if judged.rolls_back() => Standing::Held,
            (None, Some(judged)) if release.result == ReleaseResult::Deploying => {
                Standing::WithRelease(&judged.verdict)
            }
            (None, Some(judged)) if judged.evidence.baseline.can_roll_back => {
                Standing::AloneUntilFailure
            }
            (None, Some(_)) => Standing::Alone,
        }
    }
}

/// Returns true if a release, or its automatic rollback, has reached the services and awaits a verdict.
#[must_use]
pub fn is_judged(release: &Release) -> bool {
    match &release.rollback {
        Some(rollback) => rollback.step == RollbackStep::Switched,
        None => release.is_applied() && release.is_open(),
    }
}
