//! List of backups, and their schedule.

use super::backup_stream::check_passphrase;
use super::{Change, Control};
use crate::backup::{check, schedule_for, show};
use api::model::{BackupNote, BackupSchedule};
use api::proto::{
    Backups, ListBackupsRequest, NoteBackupReply, NoteBackupRequest, SetBackupScheduleRequest,
};
use api::state::{Op, State};
use planner::refusal::Refusal;
use tonic::Status;
use zeroize::Zeroizing;

/// Maximum length of a recorded file name, bytes.
const PATH_MAX: usize = 4096;

pub async fn list(control: &Control, _: ListBackupsRequest) -> Result<Backups, Status> {
    control.read(show).await
}

pub async fn note(
    control: &Control,
    request: NoteBackupRequest,
) -> Result<NoteBackupReply, Status> {
    let note = request
        .note
        .ok_or_else(|| Status::invalid_argument("the request has no backup"))?;
    let note = BackupNote::try_from(note).map_err(|e| Status::from(Refusal::from(e)))?;
    if note.path.len() + note.repository.len() + note.warning.len() > PATH_MAX {
        return Err(Status::invalid_argument(
            "the name of the backup is too long",
        ));
    }
    change(control, NoteBackupReply {}, |recovery| {
        recovery.by_hand = Some(note.clone())
    })
    .await
}

pub async fn set_schedule(
    control: &Control,
    request: SetBackupScheduleRequest,
) -> Result<Backups, Status> {
    let schedule = match request.plan {
        None => None,
        Some(plan) if !plan.repository.is_empty() => {
            let find = |state: &State| planner::repositories::find(state, &plan.repository);
            control.read(find).await??;
            let schedule = BackupSchedule {
                every_ms: plan.every_ms,
                keep: plan.keep,
                repository: plan.repository,
                ..BackupSchedule::default()
            };
            check(&schedule).map_err(|e| Status::from(Refusal::invalid(e)))?;
            Some(schedule)
        }
        Some(plan) => {
            let passphrase = Zeroizing::new(request.passphrase);
            check_passphrase(&passphrase)?;
            let made = support::task::spawn_blocking(move || {
                schedule_for(&passphrase, plan.every_ms, plan.keep, plan.dir)
            });
            let made = made.await.map_err(|e| Status::internal(e.to_string()))?;
            let schedule = made.ok_or_else(|| Status::internal("no key can be made"))?;
            check(&schedule).map_err(|e| Status::from(Refusal::invalid(e)))?;
            Some(schedule)
        }
    };
    change(control, (), |recovery| {
        recovery.schedule.clone_from(&schedule);
        recovery.failure = None;
    })
    .await?;
    Ok(control.local.handle.read(show))
}

pub(super) async fn change<T: Clone + Send + Sync>(
    control: &Control,
    answer: T,
    mut what: impl FnMut(&mut api::model::Recovery) + Send,
) -> Result<T, Status> {
    control
        .change(|state, _| {
            let cluster = state
                .cluster()
                .ok_or_else(|| Refusal::not_found("there is no cluster yet"))?;
            let mut changed = (**cluster).clone();
            what(&mut changed.recovery);
            let ops = vec![Op::UpdateCluster {
                at_revision: cluster.meta.revision,
                cluster: Box::new(changed),
            }];
            Ok(Change {
                ops,
                answer: answer.clone(),
            })
        })
        .await
}
