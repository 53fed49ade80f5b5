//! Plans one backup of a volume.

use crate::refusal::Refusal;
use crate::repositories::{check_release, cluster_of, find, holder, series_suffix};
use api::convert::id_bytes;
use api::message;
use api::model::{
    BackupOptions, Descent, Message, NodeId, Release, Repository, RestoreSource, data_title,
};
use api::proto::{ArchivedPart, SaveRequest, SnapshotPart};
use api::state::State;
use scheduler::volumes::backups::{Parts, Run};
use scheduler::volumes::{Observed, archives, backups, observe};
use std::sync::Arc;

/// A backup that can start.
pub struct Backup {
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
        let runner = runner.filter(|service| !service.is_off());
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
        let points = state.records::<Release>().flat_map(|release| {
            let in_archives = release
                .content
                .data
                .iter()
                .filter(|point| point.kind() == RestoreSource::PointInTime);
            in_archives.chain(
                release
                    .content
                    .restore_point()
                    .filter(|point| point.kind() != RestoreSource::PointInTime),
            )
        });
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
                restore_points: points.map(Into::into).collect(),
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
