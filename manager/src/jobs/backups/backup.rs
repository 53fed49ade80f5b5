//! Runs one backup of a volume, and records its result.

use crate::leader::repositories::Session;
use crate::leader::{Change, Leader};
use api::model::{CopyKind, DataCopy, Timestamp, VolumeBackup};
use api::proto::{RepositoryReport, SaveRequest};
use api::state::State;
use api::text::printable;
use rpc::auth::Principal;
use scheduler::volumes::{backups, observe, put};

use planner::backup::Backup;
use tonic::Status;

/// Lets the node save the snapshot, and returns the last report once the state has the result.
pub async fn run(
    backup: Backup,
    leader: &Leader,
    user: Option<&Principal>,
    show: impl FnMut(RepositoryReport),
) -> Result<RepositoryReport, Status> {
    let mut session = Session::on(leader, &backup.repository, backup.node).await?;
    let request = SaveRequest {
        access: session.access.take(),
        ..backup.request.clone()
    };
    let call = session.client.save(request).await;
    let mut report = session.follow(call, show).await?;
    let saved = report.saved.get_or_insert_default();
    let snapshot = saved.snapshot.as_ref();
    let snapshot = snapshot.ok_or_else(|| Status::internal("the node reports no snapshot"))?;
    let result = VolumeBackup {
        at: Timestamp(snapshot.at),
        repository: backup.repository.name.clone(),
        snapshot: printable(&snapshot.id),
        pause_ms: snapshot.pause_ms,
        warning: printable(&saved.warnings.join("; ")),
        ..VolumeBackup::default()
    };
    // The node may have left a part out, and can't add one.
    let note = |state: &State, _| {
        let observed = observe(state);
        let results = backup.request.parts.iter().filter_map(|part| {
            let (saved, mut own) = (
                DataCopy::of_snapshot(snapshot, &part.name, None)?,
                result.clone(),
            );
            if let Some(descent) = part.descent.clone().and_then(|it| it.try_into().ok()) {
                (own.descent, own.bytes, own.is_dump) =
                    (descent, saved.bytes, saved.kind == CopyKind::Dump);
            }
            Some((part.name.as_str(), own))
        });
        let noted = backups::note_success(
            &observed,
            (results, backup.node),
            backup.serves.as_ref(),
            user.is_some(),
        );
        Ok(Change::of(noted.into_iter().map(put).collect()))
    };
    leader.change_by(user, note).await.map_err(|status| {
        let (id, reason) = (
            api::model::short_snapshot(&result.snapshot),
            status.message(),
        );
        let text = format!("snapshot {id} is saved, but the cluster can't record it: {reason}");
        Status::new(status.code(), text)
    })?;
    saved.notes.extend(backup.notes);
    saved.repository = result.repository;
    Ok(report)
}
