//! Checks each repository daily. The state has the result.

use super::Work;
use crate::leader::repositories::Session;
use crate::leader::{Change, Leader};
use api::model::{LEVEL_0_3, LEVEL_0_8, Repository, RepositoryCheck, Timestamp};
use api::proto::{CheckRequest, RepositoryReport};
use api::state::{Event, Op, State};
use api::text::printable;
use planner::jobs::agenda::History;
use planner::jobs::failure::Outcome;
use planner::jobs::{Due, Next, Rules};
use planner::repositories::find;
use rpc::auth::Principal;
use tonic::Status;

const HOUR_MS: u64 = 3_600_000;
const INTERVAL_MS: u64 = 24 * HOUR_MS;
/// Interval at which the due checks are searched, and wait after a check whose result the state lacks.
const LOOK_MS: u64 = 60_000;

/// Returns true if a repository's scheduled check is due. A failed one is repeated after an hour.
pub(crate) fn is_due(repository: &Repository, now: Timestamp) -> bool {
    let last = repository.checked.as_ref();
    let at = last.map_or(repository.meta.created_at, |last| last.at);
    let has_failed = last.is_some_and(|last| !last.failure.is_empty() && !last.read_data);
    // A leader whose clock was far ahead must not suspend the checks.
    now.0.abs_diff(at.0) >= if has_failed { HOUR_MS } else { INTERVAL_MS }
}

/// Returns the stored result after a check.
pub(crate) fn after(last: Option<&RepositoryCheck>, new: RepositoryCheck) -> RepositoryCheck {
    match last.filter(|last| last.read_data && !last.failure.is_empty() && !new.read_data) {
        Some(last) => RepositoryCheck {
            at: new.at,
            ..last.clone()
        },
        None => new,
    }
}

/// The check of the repository with this name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Job(String);

impl Rules for Job {
    fn due(state: &State, now: Timestamp) -> Due<Self> {
        let all = state.repositories();
        let due = (all.values()).filter(|it| state.level() >= LEVEL_0_3 && is_due(it, now));
        Due {
            next_at: (!all.is_empty()).then_some(Timestamp(now.0.saturating_add_unsigned(LOOK_MS))),
            ..Due::new(due.map(|it| Self(it.name.clone())))
        }
    }

    fn after(&self, _: &Outcome, _: &mut History, _: u64) -> Next {
        Next::Repeat(LOOK_MS)
    }

    fn has_room(&self, running: usize) -> bool {
        running == 0
    }
}

impl Work for Job {
    fn matters(event: &Event, _: bool) -> bool {
        matches!(event, Event::Repository(..))
    }

    async fn perform(&self, leader: &Leader, state: State, _: History) -> Outcome {
        let repository = find(&state, &self.0)?;
        drop(state);
        if let Err(status) = run_check(leader, None, &repository, false, drop).await {
            let reason = status.message();
            tracing::warn!(reason, "the check of a repository has failed");
        }
        Ok(())
    }
}

/// Checks a repository, and records the result. The scheduled check has no `user`.
pub(crate) async fn run_check(
    leader: &Leader,
    user: Option<&Principal>,
    repository: &Repository,
    read_data: bool,
    show: impl FnMut(RepositoryReport),
) -> Result<RepositoryReport, Status> {
    let result = async {
        let mut session = Session::nearest(leader, repository).await?;
        let request = CheckRequest {
            access: session.access.take(),
            read_data,
            is_scheduled: user.is_none(),
        };
        let call = session.client.check(request).await;
        session.follow(call, show).await
    }
    .await;
    let failure = result.as_ref().err().map(|it| printable(it.message()));
    let failure = failure.unwrap_or_default();
    let checked = result.as_ref().ok().and_then(|report| report.checked);
    let bytes_read = checked.map(|checked| checked.bytes_read);
    let note = |state: &State, at| {
        let ops = noted(
            state,
            &repository.name,
            RepositoryCheck {
                at,
                failure: failure.clone(),
                read_data,
                bytes_read: bytes_read.filter(|_| state.level() >= LEVEL_0_8),
            },
        );
        Ok(Change::of(Vec::from_iter(ops)))
    };
    if let Err(status) = leader.change_by(user, note).await {
        tracing::warn!(
            reason = status.message(),
            "can't record the check of a repository"
        );
    }
    result
}

pub(crate) fn noted(state: &State, name: &str, check: RepositoryCheck) -> Option<Op> {
    let old = state
        .repositories()
        .get(name)
        .filter(|_| state.level() >= LEVEL_0_3)?;
    Some(Op::PutRepository(Box::new(Repository {
        checked: Some(after(old.checked.as_ref(), check)),
        ..Repository::clone(old)
    })))
}
