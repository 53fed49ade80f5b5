//! Checks and prunes repositories.

use super::reported;
use crate::ReplyStream;
use crate::control::{Change, Control};
use crate::jobs::checks::{noted, run_check};
use crate::leader::repositories::Session;
use api::model::{RepositoryCheck, Timestamp, data_title};
use api::proto::{CheckRepositoryRequest, PruneRepositoryRequest, PruneRequest, RepositoryReport};
use api::state::{Op, State};
use planner::refusal::Refusal;
use planner::repositories::{check_release, find};
use scheduler::volumes::put;
use tonic::Status;

pub async fn check(
    control: &Control,
    request: CheckRepositoryRequest,
) -> Result<ReplyStream<RepositoryReport>, Status> {
    let repository = control.read(|state| find(state, &request.name)).await??;
    let own = control.clone();
    Ok(reported(control, |show| async move {
        run_check(
            &own,
            Some(&own.principal),
            &repository,
            request.read_data,
            show,
        )
        .await
    }))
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
        crate::jobs::archives::refresh(&own, "").await;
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
            if record
                .last
                .take_if(|last| removed.contains(&last.snapshot))
                .is_some()
            {
                record.rehearsal.take_if(|last| last.failure.is_empty());
            }
            if let Some(last) = &mut record.last
                && last.repository == request.name
                && (request.damaged || !removed.is_empty())
            {
                last.warning.clear();
            }
        }
        for line in &mut volume.lines {
            (line.origin).take_if(|origin| removed.contains(&origin.snapshot));
        }

        (volume != **old).then(|| put(volume))
    });
    let passed = RepositoryCheck {
        at,
        failure: String::new(),
        read_data: true,
        bytes_read: None,
    };
    let checked = noted(state, &request.name, passed).filter(|_| request.damaged);
    volumes.chain(checked).collect()
}
