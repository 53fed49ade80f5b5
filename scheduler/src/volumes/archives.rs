//! Archives of the databases in volumes with `point_in_time`. Nodes keep them, and report their state.

use super::backups::{with_record, writers};
use super::{Observed, policies};
use api::model::{
    BackupPolicy, ClusterVolume, LogArchive, NodeId, Service, Timestamp, VolumeBackup, VolumeCopy,
};
use api::state::State;

/// Returns a volume's policy if that has `point_in_time`.
#[must_use]
pub fn policy<'a>(state: &'a State, name: &str) -> Option<&'a BackupPolicy> {
    policies(state)
        .get(name)?
        .backup
        .as_ref()
        .filter(|policy| policy.point_in_time_ms.is_some())
}

/// Returns the services among which a volume's database is.
#[must_use]
pub fn services<'a>(observed: &Observed<'a>, name: &str) -> Vec<&'a Service> {
    let mut all = writers(observed, name);
    all.retain(|service| !service.spec.job && service.spec.template.one_off.is_none());
    all
}

/// Returns the ids and names of the images that may replay a volume's log.
#[must_use]
pub fn images(state: &State, observed: &Observed<'_>, name: &str) -> Vec<String> {
    let containers = services(observed, name)
        .into_iter()
        .map(|service| &state.working_spec(service).template.container);
    containers
        .flat_map(|container| {
            [
                super::retained::image_key(container).into(),
                container.image.clone(),
            ]
        })
        .collect()
}

/// Returns the archive of the data that a copy has now.
#[must_use]
pub fn of<'v>(
    state: &State,
    volume: &'v ClusterVolume,
    copy: &VolumeCopy,
) -> Option<&'v LogArchive> {
    let mut all = volume.backups.iter().flat_map(|record| &record.archive);
    let own = all.find(|archive| archive.line == volume.line(copy).start.line)?;
    (policy(state, &volume.name)?.repository == own.repository).then_some(own)
}

/// Returns true if a task that may be a volume's database runs on a node.
#[must_use]
pub fn is_running(state: &State, observed: &Observed<'_>, name: &str, node: NodeId) -> bool {
    let mut tasks = services(observed, name)
        .into_iter()
        .flat_map(|service| state.tasks_of_service(service.id));
    tasks.any(|task| task.node == Some(node) && task.is_running())
}

/// Returns true if such a task runs, and its node has reported neither a slot nor a problem.
#[must_use]
pub fn is_starting(
    state: &State,
    observed: &Observed<'_>,
    volume: &ClusterVolume,
    node: NodeId,
) -> bool {
    let archive = volume
        .copy_on(node)
        .and_then(|copy| of(state, volume, copy));
    archive.is_none_or(|archive| archive.id.is_empty() && archive.trouble.is_empty())
        && is_running(state, observed, &volume.name, node)
}

/// Returns a volume with a node's report, if that changes it. A new archive makes a backup due, as its base.
#[must_use]
pub fn note(
    observed: &Observed<'_>,
    (name, on): (&str, NodeId),
    report: Option<&LogArchive>,
    now: Timestamp,
) -> Option<ClusterVolume> {
    let noted = with_record(observed, name, on, |record| {
        let lacks_base = report.filter(|new| !new.id.is_empty() && new.base.is_empty());
        let is_known =
            |new: &LogArchive| record.archive.as_ref().is_some_and(|old| old.id == new.id);
        // Only the end of that backup closes the due time. The node reports the base earlier.
        if lacks_base.is_some_and(|new| !is_known(new)) {
            record.base_due = Some(now);
        }
        // The repository works again, so its backup needn't wait for the next retry.
        let was_late = record
            .archive
            .as_ref()
            .is_some_and(|old| !old.trouble.is_empty());
        if was_late && lacks_base.is_some_and(|new| new.trouble.is_empty()) {
            record.failure = None;
        }
        record.archive = report.cloned();
    });
    noted.filter(|noted| Some(noted) != observed.volumes.get(name))
}

/// Records the archive of the copy that a standby replaces. It may have commits that the standby lacks.
pub(super) fn note_failover(volume: &mut ClusterVolume, from: NodeId, at: Timestamp) {
    let line = volume
        .copy_on(from)
        .and_then(|copy| volume.line(copy).start.line);
    for record in &mut volume.backups {
        if let Some(archive) = record
            .archive
            .as_ref()
            .filter(|archive| archive.line == line && !archive.base.is_empty())
        {
            let (repository, snapshot) = (archive.repository.clone(), archive.base.clone());
            record.before_failover = Some(VolumeBackup {
                at,
                repository,
                snapshot,
                ..VolumeBackup::default()
            });
        }
    }
}
