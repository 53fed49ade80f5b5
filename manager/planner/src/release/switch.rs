//! The delayed switch: gives the services their new configurations once a release has prepared.

use super::release_at;
use crate::admit::{Caller, review};
use crate::consent::Consent;
use crate::deploy;
use crate::jobs::agenda::History;
use crate::jobs::failure::Outcome;
use crate::jobs::{Due, Next, Rules};
use crate::refusal::Refusal;
use crate::sources::admission::admit_release;
use api::model::{Release, StackSource, Timestamp};
use api::state::{Op, State};
use scheduler::releases::steps::{self, Step};
use scheduler::releases::{Event, Fault, record};
use std::collections::BTreeSet;

/// The switch of the release with this record.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Switch(pub String);

impl Rules for Switch {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let due = steps::due(state).filter(|(_, step)| *step == Step::Switch);
        Due::used_by(due.map(|(release, _)| Self(release.record_name())))
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(1_000)
    }
}

impl Switch {
    /// Returns the transaction that gives the services their configurations, or else the one that fails the release.
    pub fn ops(&self, state: &State, now: Timestamp, ids: impl FnMut() -> u128) -> Vec<Op> {
        let Some(release) = release_at(state, &self.0, &Step::Switch) else {
            return Vec::new();
        };
        admitted_switch(state, release, now, ids).unwrap_or_else(|refusal| {
            let event = Event::StepFailed {
                step: Step::Switch,
                fault: Fault::new("", refusal.text),
                is_lasting: true,
            };
            record(state, release, event, now)
        })
    }
}

/// Plans the switch and checks it again, because the cluster may have changed while the release prepared.
fn admitted_switch(
    state: &State,
    release: &Release,
    now: Timestamp,
    ids: impl FnMut() -> u128,
) -> Result<Vec<Op>, Refusal> {
    let mut ops = deploy::switch(state, release, now, ids)?;
    // The request has checked the options of volumes, which only the nodes have.
    admit_release(
        state,
        &release.stack,
        release.number,
        &release.services,
        &BTreeSet::new(),
    )?;
    let caller = match &release.consent {
        // A rollback has replaced its data by now, so its code has to follow.
        Some(_) if release.returns_data() => Caller::UNASKED,
        _ if is_git_deploy(state, release) => Caller {
            consent: Consent::Commit {
                stack: &release.stack,
            },
            ..Caller::ADMIN
        },
        Some(consent) => Caller::accepting(&consent.accepted),
        None => Caller::UNASKED,
    };
    // The request has printed the remarks, and has added the accepted effects to the events.
    if let Some(question) = review(state, &mut ops, caller, now)?.question() {
        return Err(question.into());
    }
    Ok(ops)
}

/// Returns true if the release belongs to the Git deploy that is in progress.
fn is_git_deploy(state: &State, release: &Release) -> bool {
    let link = state.record::<StackSource>(&release.stack);
    let run = link.and_then(|link| link.content.running());
    !release.commit.is_empty() && run.is_some_and(|run| run.commit == release.commit)
}
