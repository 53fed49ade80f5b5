//! Checks and prunes repositories. The leader checks each one daily, and the state has the result.

use super::{Session, check_release, find, printable, reported};
use crate::ReplyStream;
use crate::control::volumes::changed;
use crate::control::{Change, Control};
use crate::refusal::Refusal;
use api::model::{LEVEL_RELEASES, Repository, RepositoryCheck, Timestamp, data_title};
use api::proto::{
    CheckRepositoryRequest, CheckRequest, PruneRepositoryRequest, PruneRequest, RepositoryReport,
};
use api::state::{Event, Op, State};
use scheduler::volumes::put;
use std::time::Duration;
use tokio::time::sleep;
use tonic::Status;

const HOUR_MS: u64 = 3_600_000;
const INTERVAL_MS: u64 = 24 * HOUR_MS;
/// Longest sleep, so that a step of the clock delays a check only briefly. Also the pause after a check.
const SLEEP: Duration = Duration::from_secs(60);

/// Returns true if a repository's scheduled check is due. A failed one is repeated after an hour.
pub(super) fn is_due(repository: &Repository, now: Timestamp) -> bool {
    let last = repository.checked.as_ref();
    let at = last.map_or(repository.meta.created_at, |last| last.at);
    let has_failed = last.is_some_and(|last| !last.failure.is_empty() && !last.read_data);
    // A leader whose clock was far ahead must not suspend the checks.
    now.0.abs_diff(at.0) >= if has_failed { HOUR_MS } else { INTERVAL_MS }
}

/// Returns the stored result after a check.
pub(super) fn after(last: Option<&RepositoryCheck>, new: RepositoryCheck) -> RepositoryCheck {
    match last.filter(|last| last.read_data && !last.failure.is_empty() && !new.read_data) {
        Some(last) => RepositoryCheck {
            at: new.at,
            ..last.clone()
        },
        None => new,
    }
}

/// Runs the scheduled checks until it is dropped.
pub(crate) async fn run(control: &Control) {
    let handle = &control.local.handle;
    let mut watcher = handle.watch();
    loop {
        let (is_used, due) = handle.read(|state| {
            let mut all = state.repositories().values();
            let due = all.find(|it| state.level() >= LEVEL_RELEASES && is_due(it, rpc::now()));
            (!state.repositories().is_empty(), due.cloned())
        });
        if let Some(repository) = due
            && let Err(status) = run_check(control, &repository, false, drop).await
        {
            tracing::warn!(
                reason = status.message(),
                "the check of a repository has failed"
            );
        }
        if is_used {
            sleep(SLEEP).await;
        } else if !changed(&mut watcher, |event| matches!(event, Event::Repository(..))).await {
            return;
        }
    }
}

pub async fn check(
    control: &Control,
    request: CheckRepositoryRequest,
) -> Result<ReplyStream<RepositoryReport>, Status> {
    let repository = control.read(|state| find(state, &request.name)).await??;
    let own = control.clone();
    Ok(reported(control, |show| async move {
        run_check(&own, &repository, request.read_data, show).await
    }))
}

async fn run_check(
    control: &Control,
    repository: &Repository,
    read_data: bool,
    show: impl FnMut(RepositoryReport),
) -> Result<RepositoryReport, Status> {
    let result = async {
        let mut session = Session::nearest(control, repository).await?;
        let access = session.access.take();
        let call = session
            .client
            .check(CheckRequest { access, read_data })
            .await;
        session.follow(call, show).await
    }
    .await;
    let failure = result.as_ref().err().map(|it| printable(it.message()));
    let failure = failure.unwrap_or_default();
    let note = |state: &State, at| {
        let ops = noted(
            state,
            &repository.name,
            RepositoryCheck {
                at,
                failure: failure.clone(),
                read_data,
            },
        );
        Ok(Change {
            ops: Vec::from_iter(ops),
            answer: (),
        })
    };
    if let Err(status) = control.change(note).await {
        tracing::warn!(
            reason = status.message(),
            "can't record the check of a repository"
        );
    }
    result
}

fn noted(state: &State, name: &str, check: RepositoryCheck) -> Option<Op> {
    let old = state
        .repositories()
        .get(name)
        .filter(|_| state.level() >= LEVEL_RELEASES)?;
    Some(Op::PutRepository(Box::new(Repository {
        checked: Some(after(old.checked.as_ref(), check)),
        ..Repository::clone(old)
    })))
}

pub async fn prune(
    control: &Control,
    request: PruneRepositoryRequest,
) -> Result<ReplyStream<RepositoryReport>, Status> {
    let allowed = |state: &State| {
        let repository = find(state, &request.name)?;
        check_release(state, repository.node.unwrap_or(control.local.id))?;
        let mut volumes = state.volumes().values();
        match volumes.find(|it| {
            it.restoring()
                .is_some_and(|it| it.repository == request.name)
        }) {
            None => Ok(repository),
            Some(volume) => Err(Refusal::first(format!(
                "{} is being restored from repository {}; try again afterwards",
                data_title(&volume.name),
                request.name
            ))),
        }
    };
    let (repository, own) = (control.read(allowed).await??, control.clone());
    Ok(reported(control, |show| async move {
        let mut session = Session::nearest(&own, &repository).await?;
        let prune = PruneRequest {
            access: session.access.take(),
            request: Some(request.clone()),
        };
        let call = session.client.prune(prune).await;
        let report = session.follow(call, show).await?;
        let removed = report.pruned.clone().unwrap_or_default().removed;
        let note = |state: &State, now| {
            let ops = after_prune(state, &request, &removed, now);
            Ok(Change { ops, answer: () })
        };
        own.change(note).await.map(|()| report)
    }))
}

/// Returns the changes that drop the records of removed snapshots, and the warnings that the prune has answered.
pub(super) fn after_prune(
    state: &State,
    request: &PruneRepositoryRequest,
    removed: &[String],
    at: Timestamp,
) -> Vec<Op> {
    let volumes = state.volumes().values().filter_map(|old| {
        let mut volume = (**old).clone();
        for record in &mut volume.backups {
            (record.last).take_if(|last| removed.contains(&last.snapshot));
            if let Some(last) = &mut record.last
                && last.repository == request.name
                && (request.damaged || !removed.is_empty())
            {
                last.warning.clear();
            }
        }
        (volume != **old).then(|| put(volume))
    });
    let passed = RepositoryCheck {
        at,
        failure: String::new(),
        read_data: true,
    };
    let checked = noted(state, &request.name, passed).filter(|_| request.damaged);
    volumes.chain(checked).collect()
}
