//! Runs one backup of a volume, and records its result.

use crate::leader::repositories::{
    Session, check_release, cluster_of, find, holder, series_suffix,
};
use crate::leader::{Change, Leader};
use crate::refusal::Refusal;
use api::convert::id_bytes;
use api::message;
use api::model::{
    BackupOptions, CopyKind, DataCopy, Descent, Message, NodeId, Release, Repository, Timestamp,
    VolumeBackup, data_title,
};
use api::proto::{ArchivedPart, RepositoryReport, SaveRequest, SnapshotPart};
use api::state::State;
use api::text::printable;
use rpc::auth::Principal;
use scheduler::volumes::backups::{self, Parts, Run};
use scheduler::volumes::{Observed, archives, observe, put};

use std::sync::Arc;
use tonic::Status;

/// A backup that can start.
pub(crate) struct Backup {
    pub repository: Arc<Repository>,
    pub node: NodeId,
    pub request: SaveRequest,
    /// Scheduled run whose due times it closes.
    pub serves: Option<Run>,
    pub notes: Vec<String>,
}

impl Backup {
    /// Returns the backup of a scheduled run.
    pub fn scheduled(state: &State, place: (&str, NodeId), run: &Run) -> Result<Self, Refusal> {
        let (policy, observed) = (&run.policy, observe(state));
        let repository = find(state, &policy.repository)?;
        let mut backup = Self::new(state, &observed, place, repository, policy.options.clone())?;
        // Volumes that stop sharing a policy leave the series, so the `keep` of one can't remove the history of another.
        let others = run.serves.iter().filter(|name| *name != place.0);
        (backup.request.series).extend(others.map(|name| format!("+{name}")));
        backup.request.series += &series_suffix(state);
        backup.request.due = Some(run.due.0);
        backup.request.keep = policy.keep.as_ref().map(Into::into);
        backup.request.spares_earlier = !run.applies_retention;
        backup.request.time_zone = policy.schedule.time_zone.clone();
        backup.serves = Some(run.clone());
        Ok(backup)
    }

    pub fn new(
        state: &State,
        observed: &Observed<'_>,
        (name, node): (&str, NodeId),
        repository: Arc<Repository>,
        mut options: BackupOptions,
    ) -> Result<Self, Refusal> {
        let title = data_title(name);
        let refuse =
            |reason: Message| Refusal::first(reason.after(format_args!("can't back up {title}: ")));
        let runner = backups::command_service(state, observed, name, &options)
            .map_err(|it| refuse(it.into()))?;
        // The files of a service without tasks are at rest.
        let runner = runner.filter(|service| service.spec.mode.replicas() != Some(0));
        if runner.is_none() {
            (options.before, options.after, options.dump) = Default::default();
        }
        let is_dumped = !options.dump.is_empty();
        if is_dumped && let Some(holder) = holder(state, &repository)? {
            // It lists the snapshots, and would leave the dumps out.
            check_release(state, holder.id)?;
        }
        let mut parts = Parts::of_kind(state, observed, (name, node), options.binds, is_dumped);
        if let Some(reason) = parts.obstacle(state, observed, node) {
            return Err(refuse(reason));
        }
        let copy = parts.copies.remove(name).ok_or_else(|| {
            refuse(
                message!("no task uses that copy"; "read it with {command}" => volume_export(Some("NODE"), "FILE", "VOLUME")),
            )
        })?;
        let series = match copy.as_str() {
            "" => name.to_owned(),
            copy => format!("{name}@{copy}"),
        };
        let archived = parts
            .copies
            .keys()
            .map(String::as_str)
            .chain([name])
            .filter_map(|name| {
                let policy = archives::policy(state, name)
                    .filter(|policy| policy.repository == repository.name)?;
                Some(ArchivedPart {
                    name: name.into(),
                    window_ms: policy.point_in_time_ms?,
                    images: archives::images(state, observed, name),
                })
            });
        let archived = Vec::from_iter(archived);
        let points = state
            .records::<Release>()
            .flat_map(|release| &release.content.data);
        let copies = [(name.to_owned(), copy)].into_iter().chain(parts.copies);
        let descent = |name: &str| {
            let volume = observed.volumes.get(name)?;
            let start = volume.line(volume.copy_on(node)?).start;
            Some(
                (&Descent {
                    place: Some(observed.place?),
                    ..start
                })
                    .into(),
            )
        };
        let left_out = parts.left_out.iter();
        Ok(Self {
            repository,
            node,
            request: SaveRequest {
                cluster: cluster_of(state),
                series,
                archived,
                restore_points: points
                    .filter(|point| point.replays)
                    .map(Into::into)
                    .collect(),
                parts: Vec::from_iter(copies.map(|(name, copy)| SnapshotPart {
                    descent: descent(&name),
                    name,
                    copy,
                    ..SnapshotPart::default()
                })),
                options: Some((&options).into()),
                command_service: runner.map(|service| id_bytes(service.id.0)),
                writers: Vec::from_iter(parts.writers.values().map(|it| id_bytes(it.id.0))),
                ..SaveRequest::default()
            },
            serves: Default::default(),
            notes: left_out
                .map(|(name, reason)| format!("the backup leaves out {name}: {reason}"))
                .collect(),
        })
    }
}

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
