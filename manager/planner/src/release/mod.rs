//! The steps of a release that need the leader. Each result becomes an event of [`scheduler::releases::transition`].

pub mod data_return;
pub mod restore_point;
pub mod rollback;
pub mod routes;
pub mod suspects;
mod switch;

pub use switch::Switch;

use crate::jobs::agenda::History;
use crate::jobs::failure::{Cause, Failure, Outcome};
use crate::jobs::{Due, Next, Rules};
use crate::sources::limits::allow_commit_command;
use api::model::{Release, ReleaseData, StackSource, Timestamp};
use api::proto::VolumeSnapshot;
use api::state::{Op, State};
use api::text::inert;
use api::{advice, message};
use restore_point::Point;
use routes::RouteCheck;
use scheduler::releases::steps::{self, Step};
use scheduler::releases::{Event, Fault, record};

/// Pause after a failed attempt.
const RETRY_MS: u64 = 2_000;
/// Pause between two trials of routes.
const TRIAL_MS: u64 = 200;

/// A step of a release that needs nodes.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    /// Name of the release's record.
    pub release: String,
    pub step: Step,
}

/// Result of one attempt of a [`Job`].
pub enum Report<'a> {
    /// A node has the image.
    Fetched,
    /// A backup has saved the volume.
    Saved(VolumeSnapshot),
    /// The volume's restore point is a time in its WAL archive.
    Archived(ReleaseData),
    /// The nodes have tried these routes.
    Tried(Vec<RouteCheck<'a>>),
    /// The image can't be fetched, or the backup has failed.
    Failed(Failure),
}

impl Rules for Job {
    fn due(state: &State, _: Timestamp) -> Due<Self> {
        let due = steps::due(state).filter(|(_, step)| *step != Step::Switch);
        Due::used_by(due.map(|(release, step)| Self {
            release: release.record_name(),
            step,
        }))
    }

    /// The release's record decides when a step is given up.
    fn after(&self, outcome: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(if outcome.is_ok() { TRIAL_MS } else { RETRY_MS })
    }
}

impl Job {
    /// Returns the transaction that stores the result of an attempt. It is empty if the release has left this step.
    #[must_use]
    pub fn complete(&self, state: &State, report: &Report<'_>, now: Timestamp) -> Vec<Op> {
        if let Some(release) = release_at(state, &self.release, &self.step)
            && let Some(event) = self.event(state, release, report, now)
        {
            return record(state, release, event, now);
        }
        Vec::new()
    }

    fn event(
        &self,
        state: &State,
        release: &Release,
        report: &Report<'_>,
        now: Timestamp,
    ) -> Option<Event> {
        let point = Point::of_step(release, &self.step);
        Some(match report {
            Report::Fetched => Event::ImageFetched,
            Report::Saved(snapshot) => point?.saved(state, snapshot),
            Report::Archived(data) => point?.completed(data.clone()),
            Report::Tried(checks) => routes::tried(state, release, checks, now),
            Report::Failed(failure) => match point {
                Some(point) if point.is_optional(state, now) => point.skipped(&failure.text),
                _ => Event::StepFailed {
                    step: self.step.clone(),
                    fault: self.fault(state, release, failure)?,
                    is_lasting: failure.cause == Cause::Refused,
                },
            },
        })
    }

    fn fault(&self, state: &State, release: &Release, failure: &Failure) -> Option<Fault> {
        let cause = inert(&failure.text);
        match &self.step {
            Step::Fetch(name) => Some(Fault::new(
                name,
                message!("the image of {name} can't be fetched: {cause}"),
            )),
            Step::Save(index) => {
                let name = &release.data[*index].volume;
                let mut reason =
                    message!("the backup of {name} before the release has failed: {cause}");
                if !release.commit.is_empty()
                    && let Some(link) = state.record::<StackSource>(&release.stack)
                    && let Some(command) = allow_commit_command(&release.stack, link.content)
                {
                    reason = reason.and(advice!("to deploy without it, run {command}" => command));
                }
                Some(Fault::new(name, reason))
            }
            Step::TryRoutes | Step::Switch | Step::Return => None,
        }
    }
}

/// Returns the release with this record, if the step is its next one.
fn release_at<'a>(state: &'a State, record_name: &str, step: &Step) -> Option<&'a Release> {
    steps::due(state)
        .find(|(release, due)| due == step && release.record_name() == record_name)
        .map(|(release, _)| release)
}
